version: 2.2
category: Database
shortdesc: A Galera cluster of MariaDB servers, behind a failover IP
longdesc: >
  Every server accepts writes, and the address stays with a healthy one. All must be empty, with their unit disabled.
  `crm database init galera` keeps the data of its host, and then runs this script.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: nodes
    required: true
    shortdesc: the nodes that have a server
    example: node1 node2 node3
  - name: count
    value: "{{nodes:count}}"
    shortdesc: how many of them run a server, if not all do
  - name: data
    value: /var/lib/mysql
    shortdesc: the data directory
  - name: replication
    type: enum
    values: [unprotected]
    shortdesc: with unprotected, all settings are yours, and the cluster sets up neither TLS nor a password
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
# A start includes the recovery after a crash, which begins anew when it is cut off. A promotion includes a full copy if the
# server's data is old.
# Debian 12 creates no /var/log/mysql, and mysqld_safe does not start without the folder of its log.
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}} ocf:heartbeat:galera
        params wsrep_cluster_address="gcomm://{{nodes:list}}"
        binary=/usr/bin/mysqld_safe config=/etc/mysql/my.cnf datadir={{data}} user=mysql
        pid=/run/mysqld/mysqld.pid socket=/run/mysqld/mysqld.sock log=/var/log/mysqld.log
        op start timeout=900s interval=0s
        op stop timeout=300s interval=0s
        op promote timeout=300s interval=0s
        op demote timeout=120s interval=0s
        op monitor role=Promoted interval=10s timeout=30s
        op monitor role=Unpromoted interval=30s timeout=30s
        {{#replication}}meta replication-key={{replication}}{{/replication}}
      clone {{id}}-clone {{id}}
        meta promotable=true promoted-max={{count}} clone-max={{count}} interleave=true
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-clone rule -inf: {{nodes:others}}{{/nodes}}
      colocation {{id}}-ip-with-server inf: {{virtual-ip:id}} {{id}}-clone:Promoted
      order {{id}}-server-first Mandatory: {{id}}-clone:promote {{virtual-ip:id}}:start
