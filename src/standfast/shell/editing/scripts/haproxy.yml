version: 2.2
category: Server
shortdesc: an HAProxy load balancer behind a failover IP
longdesc: >
  With runs=once, the address and the balancer move together. With runs=everywhere, every host runs the balancer, which must listen on all
  addresses, and a failover is much faster. Its configuration has to be the same on all hosts. Disable the host's own service on all of
  them: systemctl disable --now haproxy.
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
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} systemd:haproxy
        op start timeout={{timeout}} interval=0s
        op stop timeout={{timeout}} interval=0s
        op monitor interval={{interval}}{{^interval}}10s{{/interval}} timeout={{timeout}}
      group g-{{id}}
        {{virtual-ip:id}}
        {{id}}
    when: runs == "once"
# service.yml explains the threshold and the score.
  - cib: |
      primitive {{id}} systemd:haproxy
        op start timeout={{timeout}} interval=0s
        op stop timeout={{timeout}} interval=0s
        op monitor interval={{interval}}{{^interval}}2s{{/interval}} timeout={{timeout}}
        meta migration-threshold=3 failure-timeout=10min
      clone {{id}}-everywhere {{id}}
      colocation {{virtual-ip:id}}-with-{{id}} 100000: {{virtual-ip:id}} {{id}}-everywhere
    when: runs == "everywhere"
