version: 2.2
category: Database
shortdesc: MariaDB with a replica on each other host, behind a failover IP
longdesc: >
  The address follows the primary. `crm database init mariadb` prepares this host, and then runs this script.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    shortdesc: the nodes that have a server, if not all do
    example: node1 node2
  - name: user
    value: repl
    shortdesc: the user for replication; docs/databases.md lists its rights
  - name: password
    required: true
    shortdesc: that user's password
  - name: data
    value: /var/lib/mysql
    shortdesc: the data directory
  - name: port
    type: port
    shortdesc: the server's port, if that is not 3306
  - name: read-ip
    type: ip_address
    shortdesc: a second failover IP, for reading. It follows a replica that keeps up, or else the primary
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
# With replication=built-in, Standfast runs the servers itself. A node with an earlier release recognises this script's
# servers by binary, max_slave_lag and reader_attribute.
# The timeout of a start allows for the recovery after a crash.
# mariadbd, not mysqld_safe: that would start a dead server again unseen, and its replica would follow it only after a minute.
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} ocf:heartbeat:mysql
        params binary=/usr/sbin/mariadbd config=/etc/mysql/my.cnf datadir={{data}} user=mysql
        pid=/run/mysqld/mysqld.pid socket=/run/mysqld/mysqld.sock log=/var/log/mysql/error.log
        test_table=mysql.user max_slave_lag=1 reader_attribute={{id}}-follows
        replication_user={{user}} replication_passwd="{{password}}"{{#port}} replication_port={{port}}{{/port}}
        meta replication=built-in
        op start timeout=900s interval=0s
        op stop timeout=300s interval=0s
        op promote timeout=120s interval=0s
        op demote timeout=120s interval=0s
        op notify timeout=90s interval=0s
        op monitor interval=10s timeout=30s OCF_CHECK_LEVEL=10
        op monitor role=Promoted interval=5s timeout=30s
      clone {{id}}-clone {{id}}
        meta promotable=true notify=true interleave=true old-data=wait
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-primary inf: {{virtual-ip:id}} {{id}}-clone:Promoted
      order {{id}}-primary-first Mandatory: {{id}}-clone:promote {{virtual-ip:id}}:start
      {{#read-ip}}primitive {{id}}-read-ip ocf:heartbeat:IPaddr2 params ip={{read-ip}}{{#virtual-ip:cidr_netmask}} cidr_netmask={{virtual-ip:cidr_netmask}}{{/virtual-ip:cidr_netmask}} op monitor interval=10s timeout=20s meta resource-stickiness=1
      location {{id}}-read-ip-on-fit-server {{id}}-read-ip
        rule -inf: not_defined master-{{id}} or master-{{id}} eq -INFINITY or {{id}}-follows eq 0
      location {{id}}-read-ip-prefers-replica {{id}}-read-ip rule 100: {{id}}-data-status ne LATEST{{/read-ip}}
