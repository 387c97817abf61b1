<?xml version="1.0"?>
<resource-agent name="notify" version="1.0">
<version>1.1</version>
<longdesc lang="en">
Runs scripts when this host becomes MASTER, BACKUP or FAULT for a resource, as keepalived does:

    primitive web-state ocf:standfast:notify params resource=ha-vip notify_master=/etc/promote op monitor interval=1s
    clone web-state-everywhere web-state

A host's scripts run one after another, and are never killed. After 20 s the next one starts all the same. A failed script shows as
degraded until the state changes, and moves nothing. No script runs for a resource that is found running on this host, and none
because a parameter has changed.

The resource is run by the manager itself. `standfast import` configures it from keepalived.conf.
</longdesc>
<shortdesc lang="en">keepalived's notify scripts, routes and rules</shortdesc>
<parameters>
<parameter name="resource" required="1" reloadable="1">
<longdesc lang="en">The primitive to follow. This host is MASTER while it runs here. Of a group, name the last member.</longdesc>
<shortdesc lang="en">Resource to follow</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify_master" reloadable="1">
<longdesc lang="en">A command of sh that runs when this host becomes MASTER. It runs again if another host was MASTER meanwhile, as
in a split.</longdesc>
<shortdesc lang="en">Script for MASTER</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify_backup" reloadable="1">
<longdesc lang="en">A command of sh that runs when this host becomes BACKUP.</longdesc>
<shortdesc lang="en">Script for BACKUP</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify_fault" reloadable="1">
<longdesc lang="en">A command of sh that runs when this host becomes FAULT.</longdesc>
<shortdesc lang="en">Script for FAULT</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify_stop" reloadable="1">
<longdesc lang="en">A command of sh that runs when this resource stops, as it does at a shutdown or in standby.</longdesc>
<shortdesc lang="en">Script for STOP</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify_master_rx_lower_pri" reloadable="1">
<longdesc lang="en">A command of sh that runs on the remaining MASTER after a split, in place of the scripts for MASTER.</longdesc>
<shortdesc lang="en">Script after a split</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="notify" reloadable="1">
<longdesc lang="en">A command of sh that runs in every state, after the state's own script. It gets four more arguments: INSTANCE or
GROUP, the name, the state and the priority.</longdesc>
<shortdesc lang="en">Script for every state</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="user" reloadable="1">
<longdesc lang="en">USER or USER:GROUP that runs the scripts. Single scripts can have their own: "nobody notify_master=postgres".</longdesc>
<shortdesc lang="en">User of the scripts</shortdesc>
<content type="string" default="root"/>
</parameter>
<parameter name="instance" reloadable="1">
<longdesc lang="en">The name that `notify` gets after INSTANCE. By default the followed resource.</longdesc>
<shortdesc lang="en">Name of the VRRP instance</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="group" reloadable="1">
<longdesc lang="en">The name that `notify` gets after GROUP, in place of an instance.</longdesc>
<shortdesc lang="en">Name of the sync group</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="priority" reloadable="1">
<longdesc lang="en">This host's priority before the weights, from 1 to 255. Only location constraints place the resource.</longdesc>
<shortdesc lang="en">VRRP priority</shortdesc>
<content type="integer" default="100"/>
</parameter>
<parameter name="track" reloadable="1">
<longdesc lang="en">What the results of health checks mean, as ATTRIBUTE=VALUE:EFFECT. With "web-ok=0:fault db-ok=1:+20", the host is
FAULT while web-ok fails, and its priority is higher by 20 while db-ok succeeds.</longdesc>
<shortdesc lang="en">Tracked health checks</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="routes" reloadable="1">
<longdesc lang="en">Routes that only the MASTER has, as arguments of `ip route prepend`, separated by semicolons. A deleted
route or rule is restored.</longdesc>
<shortdesc lang="en">Routes of the MASTER</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="rules" reloadable="1">
<longdesc lang="en">Routing rules that only the MASTER has, as arguments of `ip rule`, separated by semicolons. Give each a priority. Begin
an IPv6 rule that names no address with -6.</longdesc>
<shortdesc lang="en">Routing rules of the MASTER</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="advert_int" reloadable="1">
<longdesc lang="en">With a script for MASTER, a host may be silent for three times this long, as under keepalived, but for 1 to 5.4 s.
The whole cluster uses the longest timeout that any resource needs. Beside a living MASTER, the node attribute RESOURCE-claim is 0
until three times this long after the scripts for BACKUP.</longdesc>
<shortdesc lang="en">A third of the tolerated silence</shortdesc>
<content type="time" default="1s"/>
</parameter>
<parameter name="preempt_delay" reloadable="1">
<longdesc lang="en">The node attribute RESOURCE-claim is 0 on a BACKUP until its priority has been above the MASTER's for this long.
A location rule can lower the score of such a host.</longdesc>
<shortdesc lang="en">Delay before this host preempts</shortdesc>
<content type="time" default="0"/>
</parameter>
<parameter name="nopreempt" reloadable="1">
<longdesc lang="en">The node attribute RESOURCE-claim is 0 on a BACKUP for as long as another host is MASTER.</longdesc>
<shortdesc lang="en">This host never preempts</shortdesc>
<content type="boolean" default="false"/>
</parameter>
</parameters>
<actions>
<action name="start" timeout="20s"/>
<action name="stop" timeout="20s"/>
<action name="monitor" depth="0" timeout="20s" interval="1s"/>
<action name="reload-agent" timeout="20s"/>
<action name="meta-data" timeout="5s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
