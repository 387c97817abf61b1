# The inventory group that lists all hosts of the cluster. Its first host creates the cluster.
standfast_group: standfast

# The URL of the folder that `./run package --repository` made. Leave it empty if apt already knows the packages.
standfast_repository: ""

# These three are used once, when the cluster is created.
standfast_cluster_name: hacluster
standfast_vip: "" # ADDRESS/PREFIX of the failover IP; the resource is called ha-vip
standfast_interfaces: [] # of the first host, one for each link; the default is the one in the network of the failover IP

# Resources, constraints and properties in the syntax of `crm configure`. Each run makes the objects named here exactly as they
# are written, so it also undoes `crm resource stop` on them. Other objects are left alone.
standfast_configuration: ""

# Let a reinstalled host take the place of the dead node that has its name (`crm cluster join --replace`).
standfast_replace: false
