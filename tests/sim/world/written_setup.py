"""The configuration that Standfast's own commands write. It comes from their functions, so a changed default is simulated too.

A cluster's `setup` names the first command, and its `resources` what the owner has asked for:

    init        `crm cluster init --vip`, then `join`, `invite --witness` and the ready-made scripts
    container   the variables of a container, then the same scripts
    import      `crm cluster init` without an address, and what `standfast import` makes of a keepalived.conf

    app         `crm script run service unit=app`, which runs once
    clone       `crm script run service unit=proxy runs=everywhere`
    check       a health check: `crm script run followed-ip`, or keepalived's vrrp_script
    db          a primary with replicas (day_resources.py)
    notify      keepalived's notify scripts
    nopreempt   keepalived's option. Without it, an imported address returns to n1

The failover IP is renamed to "vip", which is what the fault commands call it.
"""

from __future__ import annotations

import io
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from ipaddress import ip_interface
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from lxml import etree

from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import with_node_added
from standfast.config.parse_corosync_conf import parse_config
from standfast.crm_language import configuration_edit
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.script_addresses import plan_script
from standfast.crm_language.statement_parser import parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.editing.run_script import ScriptFiles
from standfast.shell.hosts import create_cluster
from standfast.sim.cluster.simulated_kernel import ADDRESS, LOOPBACK, NIC
from standfast.tools import import_keepalived
from standfast.tools.container.declaration import Declaration, parse_declaration

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import ClusterSettings

EMPTY_CIB = "<cib><configuration><crm_config/><nodes/><resources/><constraints/></configuration></cib>"
KEEPALIVED_CONF = """\
vrrp_script health {{
    script "/bin/true"
    interval 2
}}
vrrp_instance vip {{
    state BACKUP
    interface {nic}
    virtual_router_id 51
    priority {priority}
    advert_int 1
    virtual_ipaddress {{
        {address}/24
    }}
    {options}
}}
"""
KEEPALIVED_OPTIONS = {
    "check": "track_script {\nhealth\n}",
    "notify": 'notify_master "/bin/true master"\nnotify_backup "/bin/true backup"',
    "nopreempt": "nopreempt",
}


def written_corosync_conf(settings: ClusterSettings) -> ClusterConfig:
    """Return corosync.conf as it is once all hosts have joined."""
    if settings.setup == "container":
        return _parsed(_declaration(settings).corosync_conf())
    text = create_cluster.initial_corosync_conf("sim", "n1", [ip_interface("10.0.0.1/24")])
    for number in range(2, settings.host_count + 1):
        text = with_node_added(text, _parsed(text), f"n{number}", f"10.0.0.{number}", (), is_witness=number > settings.nodes)
    return _parsed(text)


@cache
def written_objects(settings: ClusterSettings) -> tuple[tuple[str, str], ...]:
    """Return the section and the XML of each property set, resource and constraint."""
    written = Configuration(etree.fromstring(EMPTY_CIB))
    if settings.setup == "container":
        objects = _declaration(settings).objects_for(written)
        definitions = (*objects.implied, *objects.definitions)
        written, _ = configuration_edit.load(written, definitions, configuration_edit.LoadMethod.UPDATE)
    else:
        written = _loaded(written, _text_of_init(settings))
    if settings.setup == "import":
        written = _loaded(written, _imported_text(settings))

    for script, parameters in _scripts_to_run(settings):
        for step in plan_script(ScriptFiles().load(script), parameters, written).steps:
            if step.kind == "cib":
                written = _loaded(written, step.text)
    sections = (section for section in written.configuration if section.tag != "nodes")
    return tuple((str(section.tag), _renamed(each)) for section in sections for each in section)


def _renamed(element: etree._Element) -> str:
    return etree.tostring(element, encoding="unicode").replace("ha-vip", "vip")


def _parsed(text: str) -> ClusterConfig:
    return parse_config(text.encode(), "corosync.conf")


def _loaded(before: Configuration, text: str) -> Configuration:
    return configuration_edit.load(before, parse_text(text, "setup", providers), configuration_edit.LoadMethod.UPDATE)[0]


def _text_of_init(settings: ClusterSettings) -> str:
    text = create_cluster.INITIAL_CRM_CONFIGURATION
    if settings.setup == "import" or settings.has_part("bgp"):
        return text
    if settings.has_part("routing-provider"):
        routed = create_cluster.InitialFailoverIp(ADDRESS, driver="aws")
        nic, prefix = (NIC, 32) if settings.has_part("single-address-card") else ("", 24)
        return text + create_cluster.failover_ip_crm_text(ip_interface(f"{ADDRESS}/{prefix}"), routed, nic)
    return text + create_cluster.failover_ip_crm_text(ip_interface(f"{ADDRESS}/24"), create_cluster.InitialFailoverIp(), "")


def _declaration(settings: ClusterSettings) -> Declaration:
    hosts = [f"n{number}=10.0.0.{number}" for number in range(1, settings.host_count + 1)]
    variables = {"STANDFAST_NODES": ",".join(hosts[: settings.nodes]), "STANDFAST_WITNESS": ",".join(hosts[settings.nodes :])}
    if settings.has_part("routing-provider"):
        variables |= {"STANDFAST_VIP": ADDRESS, "STANDFAST_ROUTED_BY": "aws"}
    elif not settings.has_part("bgp"):
        variables["STANDFAST_VIP"] = f"{ADDRESS}/24"
    return parse_declaration(variables)


def _scripts_to_run(settings: ClusterSettings) -> list[tuple[str, dict[str, str]]]:
    """Return the scripts and their parameters, as docs/getting-started.md and docs/networks.md have them."""
    scripts = []
    if settings.has_part("bgp"):
        address = {"ip": ADDRESS, "cidr_netmask": "32", "nic": LOOPBACK}
        scripts.append(("followed-ip", {"id": "vip", **address, "interval": "1s", "check": "birdc show protocols uplink"}))
    if settings.has("app"):
        scripts.append(("service", {"unit": "app"}))
    if settings.has("clone"):
        scripts.append(("service", {"unit": "proxy", "runs": "everywhere"}))
    if settings.has("check") and settings.setup != "import":
        scripts.append(("followed-ip", {"id": "web", "check": "http://127.0.0.1/"}))
    return scripts


def _imported_text(settings: ClusterSettings) -> str:
    options = "\n".join(text for name, text in KEEPALIVED_OPTIONS.items() if settings.has(name))
    with TemporaryDirectory() as folder, redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
        arguments = []
        for number in range(1, settings.nodes + 1):
            file = Path(folder, f"n{number}.conf")
            file.write_text(KEEPALIVED_CONF.format(nic=NIC, address=ADDRESS, priority=150 - 10 * number, options=options))
            arguments.append(f"n{number}={file}")
        exit_code = import_keepalived.main(arguments)
    assert exit_code == 0, errors.getvalue()
    return output.getvalue()
