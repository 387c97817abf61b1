version: 2.2
category: Database
shortdesc: Redis with a replica on each other host, behind a failover IP
longdesc: >
  The address follows the primary. In redis.conf on all hosts, set "appendonly yes", because a killed primary otherwise restarts with old
  data. Also set "bind 0.0.0.0", and either "protected-mode no" or "requirepass" and "masterauth". Disable the server's unit on all hosts:
  systemctl disable --now redis-server.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    shortdesc: the nodes that have a server, if not all do
    example: node1 node2
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} ocf:heartbeat:redis
        op start timeout=120s interval=0s
        op stop timeout=120s interval=0s
        op promote timeout=120s interval=0s
        op demote timeout=120s interval=0s
        op notify timeout=90s interval=0s
        op monitor interval=10s timeout=60s
        op monitor role=Promoted interval=5s timeout=60s
      clone {{id}}-clone {{id}}
        meta promotable=true notify=true interleave=true old-data=wait
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-primary inf: {{virtual-ip:id}} {{id}}-clone:Promoted
      order {{id}}-primary-first Mandatory: {{id}}-clone:promote {{virtual-ip:id}}:start
