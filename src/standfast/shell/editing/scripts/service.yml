version: 2.2
category: Basic
shortdesc: any systemd service behind a failover IP
longdesc: |
  A server without data of its own, such as nginx or HAProxy, can run on every node. The address then follows a healthy one: choose
  runs=everywhere, and let the server listen on all addresses.

  A service that must run only once moves with the address: choose runs=once. Its files do not move. In a pair, it needs a third vote
  or fencing. For a database, use crm database init.
parameters:
  - name: unit
    type: unit
    required: true
    shortdesc: the systemd unit, which must be installed on each node
    example: nginx
  - name: runs
    type: enum
    values: [once, everywhere]
    value: once
    shortdesc: once (it moves with the address) or everywhere (the address follows a healthy one)
  - name: id
    value: "{{unit:id}}"
    shortdesc: the name of the resource, if it is not the unit's
  - name: nodes
    shortdesc: the nodes that have the service, if not all do
    example: node1 node2
  - name: interval
    type: duration
    value: 2s
    shortdesc: how often the cluster asks systemd about the service
  - name: timeout
    type: duration
    value: 100s
    shortdesc: how long a start, a stop or a monitor may take
  - name: split-brain
    type: enum
    values: [run-twice]
    shortdesc: run-twice, if two copies during a split do no harm
  - name: old-data
    type: enum
    values: [start]
    shortdesc: start, if any host's data will do for this database, as for a cache
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}-ip"
# systemd reports a start of most units as successful even if they die at once. Without the threshold, such a unit would be restarted
# on the same node for ever. The colocation outweighs stickiness but is finite, so the address stays up if the server fails everywhere.
# base/health_ties.py recognizes it by its name and its score, so that a move yields to it.
actions:
  - check_unit: "{{unit}} runs={{runs}} {{nodes:words}}"
  - include: virtual-ip
  - cib: |
      primitive {{id}} systemd:{{unit}}
        op start timeout={{timeout}} interval=0s
        op stop timeout={{timeout}} interval=0s
        op monitor interval={{interval}} timeout={{timeout}}
        meta migration-threshold=3 failure-timeout=10min{{#split-brain}} split-brain={{split-brain}}{{/split-brain}}{{#old-data}} old-data={{old-data}}{{/old-data}}
  - cib: |
      group g-{{id}} {{virtual-ip:id}} {{id}}
      {{#nodes}}location {{id}}-on-its-nodes {{id}} rule -inf: {{nodes:others}}{{/nodes}}
    when: runs == "once"
  - cib: |
      clone {{id}}-everywhere {{id}}
      colocation {{virtual-ip:id}}-with-{{id}} 100000: {{virtual-ip:id}} {{id}}-everywhere
      {{#nodes}}location {{id}}-on-its-nodes {{id}}-everywhere rule -inf: {{nodes:others}}{{/nodes}}
    when: runs == "everywhere"
  - wait_for: "{{id}} {{virtual-ip:id}}"
