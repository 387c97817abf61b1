"""`standfast-alert-patroni` is an alert agent that lets Patroni elect a new leader within seconds of losing the leader's host.

    crm configure alert patroni /usr/sbin/standfast-alert-patroni attributes config=/etc/patroni/config.yml resource=ha-vip

Patroni normally waits for its `ttl` (30 s), because clients might still write to the lost leader. If the cluster knows that
they cannot, this agent releases the leader key on behalf of the lost host, as Patroni does at a clean stop. There are two cases:

* The host was fenced. The key is released at once, unless one of the cluster's fence devices only cuts off disk access.
* Fencing is off, and `resource` is set. The key is released after the failover IP has expired on the lost host. A lost host
  must lose quorum, so the cluster needs at least three votes or a quorum device.

Attributes:

    config     Patroni's configuration file (/etc/patroni/config.yml). The user hacluster must be able to read it.
    resource   The id of a failover IP. Set it ONLY IF ALL CLIENTS THAT WRITE use this address.
    patroni    The path of the patroni command (/usr/bin/patroni).

Each Patroni member must have the same name as its cluster node.
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from standfast.agents.ip.ipaddr2_parameters import LEASE_S_DEFAULT
from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import is_false
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_alert_agent
from standfast.client.daemon_connection import Connection
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.status_reply import StatusReply


CONFIG, PATRONI = "/etc/patroni/config.yml", "/usr/bin/patroni"
POWER_FENCING_ACTIONS = ("off", "reboot")
IP_LEASE_EXPIRY_MARGIN_S = 1.5
"""Extra seconds to wait after a lost host's failover IP should have expired, to allow for slow clocks and packets in flight.

The kernel removes a failover IP by itself unless Standfast keeps renewing the address (docs/failover-ip.md).
"""
LEADER_RELEASE_TIMEOUT_S = 10

LEADER_RELEASE_SCRIPT = """\
import inspect, sys
from patroni.config import Config
from patroni.dcs import get_dcs
path, lost = sys.argv[1:]
conf = Config(path, validator=None).copy()
conf.update(name=lost, patronictl=True)  # whoever speaks as the leader may give its key back
dcs = get_dcs(conf)
leader = dcs.get_cluster().leader
if leader is not None and leader.name == lost:
    takes = inspect.signature(dcs.delete_leader).parameters
    dcs.delete_leader(leader) if "leader" in takes else dcs.delete_leader()  # Patroni 4, 3
    leader = dcs.get_cluster().leader
print("leader:", leader.name if leader is not None and leader.name else "nobody")
"""
"""A Python script that releases Patroni's leader key on behalf of the lost host.

It runs in Patroni's own interpreter, which has the drivers and credentials for Patroni's configuration store (DCS).
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_alert_agent("standfast-alert-patroni", __doc__, _handle_alert, argv)


def _handle_alert(environment: Mapping[str, str]) -> None:
    config, node = environment.get("config") or CONFIG, environment.get("CRM_alert_node", "")
    if not _config_exists(config):
        return  # Patroni is not configured on this host
    if is_node_fenced_alert(environment):
        if has_storage_only_fencing(_query_resources_section()):
            why = "a fencing device cuts off a lost host's disks, but leaves it running (meta provides=unfencing)"
            raise Refused(error("patroni.unsure", f"Patroni waits for its ttl before it replaces {node}", why))
        _release_leader_key(environment, config, node)
    elif is_node_lost_alert(environment):
        address = next(
            (each for each in _query_resources_section().iter("primitive") if each.get("id") == environment["resource"]), None
        )
        time.sleep(failover_ip_lifetime_s(address) + IP_LEASE_EXPIRY_MARGIN_S)
        if _is_ip_surely_gone_from_lost_host(node, environment["resource"]):
            _release_leader_key(environment, config, node)


def is_node_fenced_alert(environment: Mapping[str, str]) -> bool:
    """Return True if the alert reports that a host was successfully powered off or rebooted."""
    fact = environment.get
    return fact("CRM_alert_kind") == "fencing" and fact("CRM_alert_task") in POWER_FENCING_ACTIONS and fact("CRM_alert_rc") == "0"


def has_storage_only_fencing(resources: etree._Element) -> bool:
    """Return True if a fence device only cuts off disk access, so that a fenced host may keep running (docs/fencing.md)."""
    devices = (primitive for primitive in resources.iter("primitive") if agent_of(primitive)[0] == "stonith")
    return any(meta_attributes_of(device).get("provides") == "unfencing" for device in devices)


def is_node_lost_alert(environment: Mapping[str, str]) -> bool:
    """Return True if the alert reports a lost node, and the alert's `resource` attribute is set.

    That attribute names the failover IP through which all clients write to the database.
    """
    fact = environment.get
    return fact("CRM_alert_kind") == "node" and fact("CRM_alert_desc") == "lost" and bool(fact("resource"))


def failover_ip_lifetime_s(primitive: etree._Element | None) -> int:
    """Return the lifetime of the failover IP in seconds, after which a lost host's kernel removes the address by itself.

    Raise Refused if the resource has no such lifetime.
    """
    lease = "" if primitive is None else parameters_of(primitive).get("lease", str(LEASE_S_DEFAULT)).strip()
    if primitive is None or agent_of(primitive) != FAILOVER_IP or not lease.isdecimal() or int(lease) == 0:
        why = "it has to be an IPaddr2 with a lease (docs/failover-ip.md)"
        raise Refused(error("patroni.address", "it is not known when a lost host releases the address", why))
    if is_false(meta_attributes_of(primitive).get("native", "")):
        raise Refused(error("patroni.address", "the shell agent's address stays on a lost host", "", "remove native=false"))
    return int(lease)


def is_node_online_or_to_be_fenced(node: str, status: StatusReply) -> bool:
    """Return True if the alert about a lost node can be ignored, because the node is back online or is about to be fenced.

    Fencing triggers another alert, which is handled instead.
    """
    is_back = any(each["online"] for each in status["situation"]["nodes"] if each["name"] == node)
    return is_back or dict(status["situation"]["options"]).get("fencing-enabled") == "true"


def why_host_might_still_hold_ip(node: str, resource: str, status: StatusReply, quorum: Mapping[str, Any]) -> str:
    """Return the reason why the lost host `node` might still hold the failover IP `resource`, or "" if it certainly cannot."""
    options = dict(status["situation"]["options"])
    if resource not in _managed_resource_ids(status["situation"]["resources"]):
        return f"{resource} is in maintenance, and stays on a host whose cluster was stopped meanwhile"
    if not quorum["quorate"]:
        return "there is no quorum here"
    if "2Node" in quorum["flags"] or options.get("no-quorum-policy") in QUORUM_POLICIES_THAT_KEEP_RESOURCES:
        return f"{node} may keep serving without a majority: a third vote prevents that (docs/failover-ip.md, Two nodes)"
    return ""


def _managed_resource_ids(resources: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the ids of all managed resources, including members of groups and clones."""
    found = {each["id"] for each in resources if each["managed"]}
    return found.union(*(_managed_resource_ids(each["children"]) for each in resources))


def _config_exists(config_path: str) -> bool:
    try:
        with Path(config_path).open("rb"):
            return True
    except FileNotFoundError:
        return False
    except OSError as fault:
        remedy = f"setfacl -m u:hacluster:rx {Path(config_path).parent}; setfacl -m u:hacluster:r {config_path}"
        raise Refused(error("patroni.config", f"{config_path} cannot be read", fault.strerror or str(fault), remedy)) from fault


def _query_resources_section() -> etree._Element:
    from lxml import etree

    with Connection("manager", timeout_s=5.0) as manager:
        return etree.fromstring(manager.call("cib.query", scope="resources")["xml"].encode())


def _is_ip_surely_gone_from_lost_host(node: str, resource: str) -> bool:
    with Connection("manager", timeout_s=5.0) as manager, Connection("engine", timeout_s=5.0) as engine:
        status, quorum = manager.status(), engine.call("engine.status")["status"]["quorum"]
    if is_node_online_or_to_be_fenced(node, status):
        return False
    if why := why_host_might_still_hold_ip(node, resource, status, quorum):
        raise Refused(error("patroni.unsure", f"Patroni waits for its ttl before it replaces {node}", why))
    return True


def _release_leader_key(environment: Mapping[str, str], config_path: str, node: str) -> None:
    patroni = Path(environment.get("patroni") or PATRONI)
    try:
        python = re.sub(r"^#!\s*", "", patroni.read_text(errors="replace").partition("\n")[0]).split()
        done = subprocess.run(
            [*python, "-c", LEADER_RELEASE_SCRIPT, config_path, node],
            capture_output=True,
            text=True,
            timeout=LEADER_RELEASE_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as fault:
        remedy = "name Patroni's command in the attribute `patroni`"
        raise Refused(error("patroni.command", f"{patroni} does not answer", str(fault), remedy)) from fault
    said = (done.stdout + done.stderr).strip().splitlines()[-1:]
    if done.returncode or said == [f"leader: {node}"]:
        remedy = f"as hacluster: patronictl -c {config_path} list"
        raise Refused(error("patroni.leader", f"{node} is still Patroni's leader", " ".join(said), remedy))


if __name__ == "__main__":
    sys.exit(main())
