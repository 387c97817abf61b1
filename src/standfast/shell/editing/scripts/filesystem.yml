version: 2.2
category: Storage
shortdesc: a file system on a disk that all hosts reach
longdesc: >
  The file system is mounted on one host at a time. The cluster needs fencing, because two hosts that mount it at once destroy it.
  Remove it from /etc/fstab on all hosts. The monitor writes a file to it (.Filesystem_status), because a disk that refuses writes stays
  mounted. For a read-only or network file system, the monitor only checks that it is mounted.
# After a crash a mount replays the journal, and before an orderly end all that is in memory is written: a stop that takes too long has
# the host fenced.
parameters:
  - name: split-brain
    type: enum
    values: [corrupt-data]
    shortdesc: corrupt-data, to go without fencing although a split then destroys the file system
include:
  - agent: ocf:heartbeat:Filesystem
    name: filesystem
    parameters:
      - name: device
        required: true
        shortdesc: the block device, UUID=..., LABEL=..., or HOST:/DIRECTORY of NFS
        example: /dev/disk/by-id/...
      - name: directory
        required: true
        shortdesc: where to mount it
        example: /srv/data
      - name: fstype
        required: true
        shortdesc: the kind of file system
        example: xfs
      - name: options
        shortdesc: mount options
        example: noatime
    ops: |
      op start timeout=300s interval=0s
      op stop timeout=180s interval=0s
      op monitor interval=20s timeout=40s {{#own-disk}}OCF_CHECK_LEVEL=20{{/own-disk}}
      {{#own-disk}}meta migration-threshold=2{{/own-disk}}
      {{#split-brain}}{{^own-disk}}meta {{/own-disk}}split-brain={{split-brain}}{{/split-brain}}
