version: 2.2
category: Server
shortdesc: RabbitMQ by an agent that can lose all messages; for existing clusters only
longdesc: >
  The agent deletes a server's data before each start. All queues and messages are lost if two hosts are lost at once, or all servers
  stop. docs/databases.md sets RabbitMQ up without this script, and says how to leave it.
warning:
  what: all queues and messages are lost if two hosts are lost at once, or all servers stop
  why: its agent deletes a server's data before each start
  remedy: let systemd run the servers, and use the script followed-ip, as docs/databases.md says under "RabbitMQ"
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
