version: 2.2
category: Basic
shortdesc: check the cluster and this host
longdesc: >
  Lists each problem with its remedy, as `crm cluster health` does, and changes nothing.
actions:
  - crm: cluster health
    shortdesc: Check the cluster and this host
