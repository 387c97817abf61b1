version: 2.2
category: Server
shortdesc: an nginx web server or proxy behind a failover IP
longdesc: >
  With runs=once, the address and the server move together. With runs=everywhere, every host runs the server, which must listen on all
  addresses, and a failover is much faster. A file system, if one is given, always moves with the address. Disable the host's own service
  on all hosts: systemctl disable --now nginx.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: runs
    type: enum
    values: [once, everywhere]
    value: once
    shortdesc: once (it moves with the address) or everywhere (the address follows a healthy one)
  - name: interval
    type: duration
    shortdesc: how often the cluster asks systemd about the service (10s with runs=once, otherwise 2s)
  - name: timeout
    type: duration
    value: 100s
    shortdesc: how long a start, a stop or a monitor may take
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
  - script: filesystem
    required: false
    parameters:
      - name: id
        value: "{{id}}-fs"
actions:
  - include: filesystem
  - include: virtual-ip
  - cib: |
      primitive {{id}} systemd:nginx
        op start timeout={{timeout}} interval=0s
        op stop timeout={{timeout}} interval=0s
        op monitor interval={{interval}}{{^interval}}10s{{/interval}} timeout={{timeout}}
      group g-{{id}}
        {{filesystem:id}}
        {{virtual-ip:id}}
        {{id}}
    when: runs == "once"
# service.yml explains the threshold and the score.
  - cib: |
      primitive {{id}} systemd:nginx
        op start timeout={{timeout}} interval=0s
        op stop timeout={{timeout}} interval=0s
        op monitor interval={{interval}}{{^interval}}2s{{/interval}} timeout={{timeout}}
        meta migration-threshold=3 failure-timeout=10min
      clone {{id}}-everywhere {{id}}
      colocation {{virtual-ip:id}}-with-{{id}} 100000: {{virtual-ip:id}} {{id}}-everywhere
      {{#filesystem}}group g-{{id}} {{filesystem:id}} {{virtual-ip:id}}{{/filesystem}}
    when: runs == "everywhere"
