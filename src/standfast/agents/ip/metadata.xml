<?xml version="1.0"?>
<resource-agent name="IPaddr2" version="1.1">
<version>1.1</version>
<longdesc lang="en">
A failover IP: one IPv4 or IPv6 address that is reachable on exactly one node of the cluster at a time.

The address is put up with a short lifetime in the kernel and renewed while this node is a confirmed member of the cluster. When the
node is frozen, cut off or loses its manager, the kernel itself removes the address. Before it is taken, the neighbours are asked
whether anybody still answers for it; a living holder is waited out, a stranger is never disturbed. The address is announced (ARP
in both forms, or neighbour advertisements) densely at first and then for ever, and watched: when somebody deletes it, it is put
back within milliseconds; when the interface or its carrier goes, the cluster hears of it at once.

The parameters are those of the IPaddr2 agent of the resource-agents package. Some of them steer programs that are not needed here;
they are accepted and change nothing.
</longdesc>
<shortdesc lang="en">Failover IP: a leased, announced and watched IPv4 or IPv6 address</shortdesc>
<parameters>
<parameter name="ip" unique="1" required="1">
<longdesc lang="en">The address, such as 192.168.1.1 or 2001:db8::1, without a prefix length.</longdesc>
<shortdesc lang="en">IPv4 or IPv6 address</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="nic" unique="0">
<longdesc lang="en">The interface that carries the address. When it is left out, the connected route that contains the address decides: the longest
prefix first, then the lowest metric. Required for IPv6 link-local addresses. A start sets this interface up, unless it only
recovers the address on the same node.</longdesc>
<shortdesc lang="en">Network interface</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="cidr_netmask">
<longdesc lang="en">The prefix length, such as 24 or 32; a netmask such as 255.255.255.0 is understood. When it is left out, that of the connected
route is used.</longdesc>
<shortdesc lang="en">Prefix length</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="netmask">
<longdesc lang="en">The old name of cidr_netmask.</longdesc>
<shortdesc lang="en">Prefix length (old name)</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="broadcast">
<longdesc lang="en">The broadcast address; + and - stand for the one with all host bits set or clear. When it is left out, it follows from the
prefix. IPv4 only.</longdesc>
<shortdesc lang="en">Broadcast address</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="proto">
<longdesc lang="en">Searches only the connected routes of this protocol for the interface: a name that ip route shows, such as kernel, or a number.</longdesc>
<shortdesc lang="en">Protocol of the routes to search</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="iflabel">
<longdesc lang="en">A label for the address, shown as INTERFACE:LABEL, at most 15 characters in all. IPv4 only; without effect on IPv6.</longdesc>
<shortdesc lang="en">Label of the address</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="lvs_support">
<longdesc lang="en">Only false: the address is not kept on the loopback interface after a stop.</longdesc>
<shortdesc lang="en">LVS direct routing (not supported)</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="lvs_ipv6_addrlabel">
<longdesc lang="en">Gives an IPv6 address its own address label, so that the host does not choose it as the source of outgoing connections. Ignored for IPv4.</longdesc>
<shortdesc lang="en">Keep an IPv6 address from becoming a source address</shortdesc>
<content type="boolean" default="true"/>
</parameter>
<parameter name="lvs_ipv6_addrlabel_value">
<longdesc lang="en">The label that lvs_ipv6_addrlabel uses. It must not appear in the output of `ip addrlabel list`.</longdesc>
<shortdesc lang="en">IPv6 address label</shortdesc>
<content type="integer" default="99"/>
</parameter>
<parameter name="unique_clone_address">
<longdesc lang="en">Only false: write one primitive for each address.</longdesc>
<shortdesc lang="en">One address for each clone instance (not supported)</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="arp_interval">
<longdesc lang="en">Milliseconds between the announcements that arp_count and arp_count_refresh ask for beyond the built-in schedule.</longdesc>
<shortdesc lang="en">Interval of additional announcements in ms</shortdesc>
<content type="integer" default="200"/>
</parameter>
<parameter name="arp_count">
<longdesc lang="en">How often the address is announced, at least, after it was put up. Eight announcements in the first eleven seconds, and one every
fifteen seconds after them, are sent in any case; each is an ARP request and an ARP reply, or one neighbour advertisement.</longdesc>
<shortdesc lang="en">Announcements after the start, at least</shortdesc>
<content type="integer" default="5"/>
</parameter>
<parameter name="arp_count_refresh">
<longdesc lang="en">How many announcements follow each successful monitor operation.</longdesc>
<shortdesc lang="en">Announcements after each monitor</shortdesc>
<content type="integer" default="0"/>
</parameter>
<parameter name="arp_bg">
<longdesc lang="en">Without effect: announcements never delay the start.</longdesc>
<shortdesc lang="en">Announce in the background (no effect)</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="arp_sender">
<longdesc lang="en">Without effect: the manager sends announcements itself.</longdesc>
<shortdesc lang="en">Program that sends ARP (no effect)</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="send_arp_opts">
<longdesc lang="en">Without effect: ARP is always sent in both forms.</longdesc>
<shortdesc lang="en">Options of that program (no effect)</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="flush_routes">
<longdesc lang="en">Without effect: Linux has kept no route cache since 3.6.</longdesc>
<shortdesc lang="en">Flush the route cache on stop (no effect)</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="run_arping">
<longdesc lang="en">Without effect: the neighbours are always asked before the address is taken, in less than a tenth of a second.</longdesc>
<shortdesc lang="en">Look for the address in use before the start (no effect)</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="nodad">
<longdesc lang="en">Without effect: the neighbours are asked as duplicate address detection would, so the kernel need not repeat it.</longdesc>
<shortdesc lang="en">No duplicate address detection (no effect)</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="noprefixroute">
<longdesc lang="en">Do not let the kernel add a route for the address's prefix. For a leased IPv6 address that shares its prefix with another address
of the interface this is always so.</longdesc>
<shortdesc lang="en">No route for the prefix</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="preferred_lft">
<longdesc lang="en">For IPv6: seconds for which the address may be chosen as a source, or forever (as long as it is up). 0 means never.</longdesc>
<shortdesc lang="en">IPv6 preferred lifetime</shortdesc>
<content type="string" default="forever"/>
</parameter>
<parameter name="check_link_status">
<longdesc lang="en">If true, an interface without carrier is a failure. If false, the carrier is ignored. If unset, the address
moves only if another node has a carrier, and otherwise waits for its link.</longdesc>
<shortdesc lang="en">Fail when the carrier is lost</shortdesc>
<content type="boolean"/>
</parameter>
<parameter name="lease">
<longdesc lang="en">Lifetime in seconds that the kernel gives the address at each renewal: how long, at most, a frozen node keeps it (the kernel's own
timer may take up to 1.25 s more). A patient cluster adds 5 s. If unset, the lifetime is 5 s, or 8 s in a patient cluster. Below 5, renewals
come so often that ntpd may not notice new addresses. 0 switches the lease off: then only a working manager removes the address.</longdesc>
<shortdesc lang="en">Kernel lease in seconds</shortdesc>
<content type="integer" default=""/>
</parameter>
<parameter name="tickle_connections">
<longdesc lang="en">After a failover, end the TCP connections that clients had to the previous holder, so that idle clients reconnect at once.
For this, the holder shares the addresses and ports of its connections with the other nodes.</longdesc>
<shortdesc lang="en">End old TCP connections after a failover</shortdesc>
<content type="boolean" default="true"/>
</parameter>
<parameter name="routed_by">
<longdesc lang="en">On rented servers, how the provider is told where the address is: hetzner, aws, aws-eip, aws-route:TABLE,..., probe-port:PORT or script:PATH.
The holder keeps the provider's route at itself. A failed call never stops the address. See docs/clouds.md.</longdesc>
<shortdesc lang="en">Driver that tells the provider</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="api_token">
<longdesc lang="en">The token for the provider's API. It works only as a secret: cibsecret set RESOURCE api_token.</longdesc>
<shortdesc lang="en">Token for the provider's API</shortdesc>
<content type="string" default=""/>
</parameter>
</parameters>
<actions>
<action name="start" timeout="20s"/>
<action name="stop" timeout="20s"/>
<action name="status" depth="0" timeout="20s" interval="10s"/>
<action name="monitor" depth="0" timeout="20s" interval="10s"/>
<action name="meta-data" timeout="5s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
