version: 2.2
category: Basic
shortdesc: a folder or a file that is kept the same on all nodes
longdesc: |
  A change on any host is checked, copied to the others, checked there, and followed by a reload. It is meant for configuration,
  certificates and small sites. The nodes connect on the TCP port with the number of the cluster's UDP port, normally 5405.

  crm files status shows the result.
parameters:
  - name: path
    type: path
    required: true
    shortdesc: the folder or file
    example: /etc/nginx
  - name: check
    shortdesc: a command that fails if the files are wrong
    example: nginx -t
  - name: reload
    shortdesc: the systemd unit to reload where it runs, or a command
    example: nginx
  - name: source
    shortdesc: the node whose files are right, if the hosts differ at first
  - name: exclude
    shortdesc: patterns of names that each host keeps for itself
    example: "*.log conf.d/local.conf"
  - name: nodes
    shortdesc: the nodes that have the files, if not all do
    example: node1 node2
  - name: settle
    type: duration
    shortdesc: the pause after which edits count as ended (1s)
  - name: id
    value: "files-{{path:id}}"
    shortdesc: the name in the configuration
actions:
  - cib: |
      rsc_template {{id}} ocf:standfast:files
        params path={{path}}
        {{#check}}check={{check}}{{/check}}
        {{#reload}}reload={{reload}}{{/reload}}
        {{#source}}source={{source}}{{/source}}
        {{#exclude}}exclude={{exclude}}{{/exclude}}
        {{#settle}}settle={{settle}}{{/settle}}
        {{#nodes}}nodes={{nodes:words}}{{/nodes}}
