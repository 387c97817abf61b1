version: 2.2
category: Server
shortdesc: an NFS server that exports a shared disk, behind a failover IP
longdesc: >
  The disk, the server, its clients' state, the export and the address move together. The cluster needs fencing, because two hosts that
  mount the disk at once destroy it. Disable the server's unit on all hosts: systemctl disable --now nfs-server.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: directory
    required: true
    shortdesc: what is exported, and where the disk is mounted
    example: /srv/nfs
  - name: clientspec
    required: true
    shortdesc: who may mount it
    example: 192.168.1.0/24
  - name: options
    value: rw
    shortdesc: options of the export
  - name: fsid
    type: integer
    value: 1
    shortdesc: a number that no other export of the cluster has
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
actions:
  - include: filesystem
  - cib: |
      primitive {{id}} ocf:heartbeat:nfsserver
        nfs_shared_infodir="{{directory}}/.nfsinfo"
        op start timeout=60s interval=0s
        op stop timeout=60s interval=0s
        op monitor interval=10s timeout=20s
      primitive {{id}}-export ocf:heartbeat:exportfs
        clientspec="{{clientspec}}" directory="{{directory}}" options="{{options}}" fsid="{{fsid}}"
        op start timeout=40s interval=0s
        op stop timeout=120s interval=0s
        op monitor interval=10s timeout=20s
  - include: virtual-ip
  - cib: |
      group g-{{id}}
        {{filesystem:id}}
        {{id}}
        {{id}}-export
        {{virtual-ip:id}}
