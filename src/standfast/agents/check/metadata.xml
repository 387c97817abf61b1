<?xml version="1.0"?>
<resource-agent name="check" version="1.0">
<version>1.1</version>
<longdesc lang="en">
Asks whether this host can do its work: by a command, a URL or a port. The verdict is a node attribute, 1 or 0, by which an address goes
where the check succeeds:

    primitive web-ok ocf:standfast:check params check="killall -0 haproxy" op monitor interval=2s
    clone web-ok-everywhere web-ok
    location vip-where-web-ok ha-vip rule 100000: web-ok eq 1

So the address prefers such a host, and stays where it is when the check fails everywhere. With `rule -inf: web-ok eq 0` it goes down
instead. In that case, also make the address wait for the first result of the check:

    order vip-after-web-ok Optional: web-ok-everywhere:start ha-vip:start symmetrical=false

The resource is run by the manager itself; a check that fails shows as degraded, and nothing is restarted for it.
</longdesc>
<shortdesc lang="en">A check of the host by a command, a URL or a port, for addresses that follow it</shortdesc>
<parameters>
<parameter name="check" unique="0" required="1">
<longdesc lang="en">What is asked: a URL (http:// or https://, good with an answer of 2xx or 3xx; of this host itself the certificate is not
verified), HOST:PORT (good when it accepts a connection), or else a command of sh (good when it ends with 0).</longdesc>
<shortdesc lang="en">Command, URL or HOST:PORT</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="fall">
<longdesc lang="en">So many bad answers in a row make a good host bad.</longdesc>
<shortdesc lang="en">Bad answers that count</shortdesc>
<content type="integer" default="1"/>
</parameter>
<parameter name="rise">
<longdesc lang="en">So many good answers in a row make a bad host good.</longdesc>
<shortdesc lang="en">Good answers that count</shortdesc>
<content type="integer" default="1"/>
</parameter>
<parameter name="timeout">
<longdesc lang="en">No answer within this time is a bad one. A command and all that it has started then get SIGTERM, and later SIGKILL.</longdesc>
<shortdesc lang="en">How long an answer may take</shortdesc>
<content type="time" default="1500ms"/>
</parameter>
<parameter name="grace">
<longdesc lang="en">A command that ends with 0 within this time after its SIGTERM still counts as good. keepalived allows 2s.</longdesc>
<shortdesc lang="en">Time to finish after the timeout</shortdesc>
<content type="time" default="0"/>
</parameter>
<parameter name="user">
<longdesc lang="en">USER or USER:GROUP that runs a command. It has no supplementary groups.</longdesc>
<shortdesc lang="en">User of the command</shortdesc>
<content type="string" default="root"/>
</parameter>
<parameter name="init_fail">
<longdesc lang="en">A host that holds no failover IP begins as bad, and needs `rise` good answers. Otherwise the first answer decides.</longdesc>
<shortdesc lang="en">Begin as bad</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="elsewhere">
<longdesc lang="en">HTTP statuses that are no fault of this host: another one has what is looked for, as Patroni's replicas say with 503.
They count as bad answers, and are not shown as a failure.</longdesc>
<shortdesc lang="en">HTTP statuses that point to another host</shortdesc>
<content type="string" default=""/>
</parameter>
<parameter name="name">
<longdesc lang="en">The node attribute that holds the verdict. By default the name of the resource.</longdesc>
<shortdesc lang="en">Node attribute</shortdesc>
<content type="string" default=""/>
</parameter>
</parameters>
<actions>
<action name="start" timeout="20s"/>
<action name="stop" timeout="20s"/>
<action name="monitor" depth="0" timeout="20s" interval="2s"/>
<action name="meta-data" timeout="5s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
