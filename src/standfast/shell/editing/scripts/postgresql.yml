version: 2.2
category: Database
shortdesc: PostgreSQL with a streaming replica, behind a failover IP
longdesc: >
  The address follows the primary. `crm database init postgresql` prepares this host, and then runs this script.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    required: true
    shortdesc: the nodes that have a copy of the data
    example: node1 node2
  - name: version
    value: 15
    shortdesc: the server's version
  - name: mode
    type: enum
    values: [sync, async]
    value: sync
    shortdesc: with sync, a lost host loses no acknowledged row; async does not wait for the replica
  - name: user
    shortdesc: the user for replication, if that is not postgres
  - name: password
    shortdesc: that user's password, if it is not in ~postgres/.pgpass
  - name: bin
    value: /usr/lib/postgresql/{{version}}/bin
    shortdesc: the directory of pg_ctl
  - name: data
    value: /var/lib/postgresql/{{version}}/main
    shortdesc: the data directory
  - name: config
    value: /etc/postgresql/{{version}}/main/postgresql.conf
    shortdesc: the server's configuration
  - name: port
    type: port
    shortdesc: the server's port, if that is not 5432
  - name: read-ip
    type: ip_address
    shortdesc: a second failover IP, for reading. It follows a replica that keeps up, or else the primary
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} ocf:heartbeat:pgsql
        params pgctl={{bin}}/pg_ctl psql={{bin}}/psql pgdata={{data}} config={{config}}
        socketdir=/var/run/postgresql tmpdir=/var/lib/postgresql/tmp logfile=/var/log/postgresql/cluster.log{{#port}} pgport={{port}}{{/port}}
        rep_mode={{mode}} node_list="{{nodes:words}}" master_ip={{virtual-ip:ip}} restart_on_promote=false{{#user}} repuser={{user}}{{/user}}
        primary_conninfo_opt="keepalives_idle=60 keepalives_interval=5 keepalives_count=5{{#password}} password={{password}}{{/password}}"
        meta replication=built-in
        op start timeout=120s interval=0s on-fail=restart
        op stop timeout=120s interval=0s on-fail=block
        op promote timeout=120s interval=0s on-fail=restart
        op demote timeout=120s interval=0s on-fail=stop
        op notify timeout=90s interval=0s
        op monitor interval=4s timeout=60s on-fail=restart
        op monitor role=Promoted interval=3s timeout=60s on-fail=restart
      clone {{id}}-clone {{id}}
        meta promotable=true notify=true interleave=true old-data=wait
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-primary inf: {{virtual-ip:id}} {{id}}-clone:Promoted
      order {{id}}-primary-first 0: {{id}}-clone:promote {{virtual-ip:id}}:start symmetrical=false
      order {{id}}-ip-stays-longer 0: {{id}}-clone:demote {{virtual-ip:id}}:stop symmetrical=false
      order {{id}}-ip-moves-last 0: {{id}}-clone:promote {{virtual-ip:id}}:stop symmetrical=false
      {{#read-ip}}primitive {{id}}-read-ip ocf:heartbeat:IPaddr2 params ip={{read-ip}}{{#virtual-ip:cidr_netmask}} cidr_netmask={{virtual-ip:cidr_netmask}}{{/virtual-ip:cidr_netmask}} op monitor interval=10s timeout=20s meta resource-stickiness=1
      location {{id}}-read-ip-on-fit-server {{id}}-read-ip
        rule -inf: not_defined master-{{id}} or master-{{id}} eq -INFINITY or {{id}}-follows eq 0
      location {{id}}-read-ip-prefers-replica {{id}}-read-ip rule 100: {{id}}-data-status ne LATEST{{/read-ip}}
