version: 2.2
category: Server
shortdesc: MariaDB, MySQL or PostgreSQL on a shared disk, behind a failover IP
longdesc: >
  The disk, the address and the server move together. The cluster needs fencing, because two hosts that mount the disk at once destroy it.
  Disable the server's unit on all hosts, as in: systemctl disable --now mariadb. Debian's unit "postgresql" is active even if no server
  runs, so use unit=postgresql@15-main directory=/var/lib/postgresql there.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: unit
    type: unit
    value: mariadb
    shortdesc: the server's systemd unit
    example: postgresql@15-main
  - name: directory
    value: /var/lib/mysql
    shortdesc: the data directory, where the disk is mounted
include:
  - script: filesystem
    parameters:
      - name: id
        value: "{{id}}-fs"
      - name: directory
        value: "{{directory}}"
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
# After a crash a start includes the server's recovery. One that is cut off begins anew on the next host, and never ends: MariaDB's own
# unit has 15 minutes, too.
actions:
  - include: filesystem
  - include: virtual-ip
  - cib: |
      primitive {{id}} systemd:{{unit}}
        op start timeout=900s interval=0s
        op stop timeout=300s interval=0s
        op monitor interval=20s timeout=100s
        {{#filesystem:split-brain}}meta split-brain={{filesystem:split-brain}}{{/filesystem:split-brain}}
      group g-{{id}}
        {{filesystem:id}}
        {{virtual-ip:id}}
        {{id}}
