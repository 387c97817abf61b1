version: 2.2
category: Basic
shortdesc: a failover IP that goes where a check succeeds
longdesc: >
  Every host runs the check. The address prefers a host where it passes. If it fails everywhere, the address stays where it is, or goes
  down with strict=true. A service that runs once is checked where it runs, and moves with the address. A check is a command, a URL or
  HOST:PORT. For the leader of Patroni: check=http://127.0.0.1:8008/primary elsewhere=503 interval=500ms.
parameters:
  - name: id
    required: true
    shortdesc: the name of the resource
  - name: check
    required: true
    shortdesc: a command, a URL or HOST:PORT
    example: killall -0 haproxy
  - name: interval
    value: 2s
    shortdesc: how often the check runs
  - name: fall
    type: integer
    value: "1"
    shortdesc: the failures in a row that make a host unhealthy
  - name: rise
    type: integer
    value: "1"
    shortdesc: the successes in a row that make it healthy again
  - name: timeout
    type: check_timeout
    value: 1500ms
    shortdesc: how long an answer may take
  - name: elsewhere
    shortdesc: HTTP statuses that mean that another host is the primary, and are no failure
    example: "503"
  - name: strict
    type: boolean
    value: "false"
    shortdesc: whether the address goes down while the check succeeds nowhere
include:
  - script: virtual-ip
    parameters:
      - name: id
        value: "{{id}}"
# For an address that is already up, a host without a result counts as healthy. Otherwise the first host to report would take the address.
# base/health_ties.py recognizes the rule by its name and its score.
actions:
  - include: virtual-ip
  - cib: |
      primitive {{id}}-check ocf:standfast:check
        params check="{{check}}" fall={{fall}} rise={{rise}} timeout={{timeout}} {{#elsewhere}}elsewhere="{{elsewhere}}"{{/elsewhere}}
        op monitor interval={{interval}} timeout={{timeout:operation}}{{^timeout:operation}}20s{{/timeout:operation}}
        {{#timeout:operation}}op start timeout={{timeout:operation}} interval=0s{{/timeout:operation}}
      clone {{id}}-check-everywhere {{id}}-check
  - cib: |
      location {{id}}-where-{{id}}-check {{virtual-ip:id}}
        rule 100000: {{id}}-check {{#adopted-address}}ne 0{{/adopted-address}}{{^adopted-address}}eq 1{{/adopted-address}}
    when: strict != "true"
  - cib: |
      location {{id}}-where-{{id}}-check {{virtual-ip:id}}
        rule -inf: {{id}}-check eq 0
      order {{id}}-after-{{id}}-check Optional: {{id}}-check-everywhere:start {{virtual-ip:id}}:start symmetrical=false
    when: strict == "true"
