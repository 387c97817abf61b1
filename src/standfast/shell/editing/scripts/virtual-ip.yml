version: 2.2
category: Basic
shortdesc: a failover IP
longdesc: >
  One live host at a time holds the address. By default, it gets the netmask and the interface of the network that it belongs to.
include:
  - agent: ocf:heartbeat:IPaddr2
    name: virtual-ip
    parameters:
      - name: ip
        type: ip_address
        required: true
        shortdesc: the address
        example: 192.168.1.100
      - name: cidr_netmask
        type: integer
        shortdesc: the length of its network's prefix
        example: 24
      - name: nic
        shortdesc: the interface to put it on
        example: eth0
    ops: op monitor interval=10s timeout=20s
