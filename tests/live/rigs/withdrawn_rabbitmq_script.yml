# The script of releases up to 0.9.0, for the tests of clusters that still run its agent.
version: 2.2
category: Server
shortdesc: RabbitMQ by the agent rabbitmq-cluster
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    shortdesc: the nodes that have a server, if not all do
    example: node1 node2
  - name: policy
    value: 'ha-all ^ {"ha-mode":"all","ha-sync-mode":"automatic"}'
    shortdesc: the arguments of rabbitmqctl set_policy for the first server
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} ocf:heartbeat:rabbitmq-cluster
        params set_policy='{{policy}}'
        op start timeout=200s interval=0s
        op stop timeout=200s interval=0s
        op monitor interval=10s timeout=40s
        meta lone-boot=wait
      clone {{id}}-clone {{id}}
        meta notify=true ordered=true interleave=true
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-server inf: {{virtual-ip:id}} {{id}}-clone
      order {{id}}-server-first Mandatory: {{id}}-clone {{virtual-ip:id}}
