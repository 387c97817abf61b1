version: 2.2
category: Database
shortdesc: Redis with a replica on each other host, behind a failover IP
longdesc: >
  The address follows the primary. The servers get a password, appendonly and TLS for replication. All must be empty, with their unit
  disabled. `crm database init redis` keeps the data of its host, and then runs this script.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    shortdesc: the nodes that have a server, if not all do
    example: node1 node2
  - name: replication
    type: enum
    values: [unprotected]
    shortdesc: with unprotected, all settings are yours, and the cluster sets up neither TLS nor a password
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
        {{#replication}}meta replication-key={{replication}}{{/replication}}
      clone {{id}}-clone {{id}}
        meta promotable=true notify=true interleave=true old-data=wait
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-primary inf: {{virtual-ip:id}} {{id}}-clone:Promoted
      order {{id}}-primary-first Mandatory: {{id}}-clone:promote {{virtual-ip:id}}:start
