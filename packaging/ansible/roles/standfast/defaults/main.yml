# The inventory group that lists all hosts of the cluster. Its first host creates the cluster.
standfast_group: standfast

# The URL of the folder that `./run package --repository` made. Leave it empty if apt or dnf already knows the packages.
standfast_repository: ""
standfast_package_manager: "{{ ansible_facts.pkg_mgr }}"

# These two are used once, when the cluster is created.
standfast_cluster_name: hacluster
standfast_interfaces: [] # of the first host, one for each link; the default is the one in the network of the failover IP

# ADDRESS/PREFIX of the failover IP, the resource ha-vip. A new cluster gets it. While standfast_configuration is set and does not
# define ha-vip, a changed value replaces the address, and a change to "" deletes it. Without a value, ha-vip is left alone.
standfast_vip:

# Resources, constraints, properties and `script` lines, as in a file for `crm configure apply`. Each run makes these objects
# match, and deletes those that the last run had here and that you have taken out. Other objects are left alone, and so are
# standby, maintenance and moves. Fencing and lone-boot keep their values unless you write them. An empty text changes nothing.
standfast_configuration: ""

# Also DELETE every resource, constraint and option that neither standfast_configuration nor standfast_vip declares.
standfast_exclusive: false

# A run that would delete anything fails without this. Pass it for one run: -e standfast_allow_deletions=true
standfast_allow_deletions: false

# Allow a run to delete every running resource, or one in maintenance. Pass it for one run: -e standfast_force=true
standfast_force: false

# Let a reinstalled host take the place of the dead node that has its name (`crm cluster join --replace`).
standfast_replace: false
