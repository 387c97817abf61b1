# openstack stack create -t two-servers.heat.yaml --parameter image=IMAGE --parameter flavor=FLAVOR --parameter key=KEY cluster
heat_template_version: 2018-08-31
parameters: {image: {type: string}, flavor: {type: string}, key: {type: string}}
resources:
  lan: {type: OS::Neutron::Net}
  subnet:  # the pool leaves out the nodes and the failover IP, 172.16.0.100
    type: OS::Neutron::Subnet
    properties: {network: {get_resource: lan}, cidr: 172.16.0.0/24, allocation_pools: [{start: 172.16.0.200, end: 172.16.0.250}]}
  apart: {type: OS::Nova::ServerGroup, properties: {policies: [anti-affinity]}}
  # No allowed_address_pairs: Standfast writes them, and reserves the failover IP.
  port1: {type: OS::Neutron::Port, properties: {network: {get_resource: lan}, fixed_ips: [{subnet: {get_resource: subnet}, ip_address: 172.16.0.10}]}}
  port2: {type: OS::Neutron::Port, properties: {network: {get_resource: lan}, fixed_ips: [{subnet: {get_resource: subnet}, ip_address: 172.16.0.20}]}}
  node1:
    type: OS::Nova::Server
    properties: {name: test-node-1, networks: [{port: {get_resource: port1}}], scheduler_hints: {group: {get_resource: apart}},
                 image: {get_param: image}, flavor: {get_param: flavor}, key_name: {get_param: key}, user_data_format: RAW}
  node2:
    type: OS::Nova::Server
    properties: {name: test-node-2, networks: [{port: {get_resource: port2}}], scheduler_hints: {group: {get_resource: apart}},
                 image: {get_param: image}, flavor: {get_param: flavor}, key_name: {get_param: key}, user_data_format: RAW}
