"""`crm cluster init` creates a one-node cluster on a new host, optionally with a failover IP that follows a health check."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from standfast.agents.check import health_checks
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.health_ties import HEALTHY_HOST_SCORE
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.routed_by import RoutedBy, parse_routed_by
from standfast.client.local_files import CONFIG_FILE
from standfast.config.authkey_check import KEY_BYTES_DEFAULT
from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH, LINKS_MAX
from standfast.crm_language import configuration_edit as editing
from standfast.crm_language.format_objects import format_name_value
from standfast.crm_language.health_check_slips import OPERATION_TIMEOUT_S, operation_timeout_s
from standfast.crm_language.statement_parser import parse_text
from standfast.host.host_interfaces import is_local_address, resolve_host_name
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.crmsh_options import InitArguments
from standfast.shell.hosts import cluster_members, routed_failover_ip
from standfast.shell.hosts.cluster_ports import open_probe_ports
from standfast.shell.hosts.failover_ip_checks import doubts_about_failover_ip, refuse_unusable_failover_ip
from standfast.shell.hosts.own_networks import (
    Interface,
    all_own_networks,
    choose_cluster_address,
    default_route_interface,
    interface_ipv4_address,
    ipv6_link_address,
    own_addresses,
    second_link_address,
)
from standfast.shell.hosts.ssh_logins import without_user
from standfast.shell.levels.corosync import read_cluster_config, read_corosync_conf

OPENSTACK_CREDENTIALS_PATH = "/etc/openstack/clouds.yaml"
DEFAULT_CLUSTER_NAME = "hacluster"
"""The default name of a new cluster, the same as in crmsh."""

FAILOVER_IP_START_TIMEOUT_S = 20.0
_CLUSTER_NAME_PATTERN = re.compile(r"[A-Za-z0-9_.-]{1,63}")

COROSYNC_CONF_TEMPLATE = """\
# The same on all nodes: crm corosync set, edit, add-node and del-node change it on all of them.
totem {{
  version: 2
  cluster_name: {cluster}
}}
nodelist {{
  node {{
{addresses}
    name: {name}
    nodeid: 1
  }}
}}
quorum {{
  provider: corosync_votequorum
}}
logging {{
  to_syslog: yes
  to_logfile: yes
  logfile: {log}
  timestamp: on
}}
"""

INITIAL_CRM_CONFIGURATION = """\
property stonith-enabled=false lone-boot=serve
rsc_defaults resource-stickiness=1000
"""
FAILOVER_IP_CRM_TEMPLATE = "primitive ha-vip IPaddr2 params {parameters} op monitor interval=10s\n"

PATRONI_CHECK_URLS = {"patroni": "http://127.0.0.1:8008/primary", "patroni-replica": "http://127.0.0.1:8008/replica"}
"""Patroni's REST endpoints, which return 200 on the leader or on a replica respectively, and otherwise 503.

See docs/rest_api.rst in Patroni's sources.
"""

HEALTH_CHECK_TUNING_OPTIONS = ("--interval", "--fall", "--rise", "--timeout")
"""The options of `crm cluster init` that take a value and tune the health check."""
INTERVAL, PATRONIS_INTERVAL = "2s", "500ms"

HEALTH_CHECK_CRM_TEMPLATE = """\
primitive {name} ocf:standfast:check params {params} {operations}
clone {name}-everywhere {name}
location {address}-where-{name} {address} rule {rule}
"""

STRICT_CHECK_ORDER_CRM_TEMPLATE = """\
order {address}-after-{name} Optional: {name}-everywhere:start {address}:start symmetrical=false
"""
"""Makes a failover IP wait for the first results of its strict health check. Until then, the location rule bans no host.

The order is optional, so that a restart of the check does not restart the IP. A rule that also banned hosts without a result
would stop the IP during such a restart.
"""


@dataclass(frozen=True, slots=True)
class InitialFailoverIp:
    """The failover IP that `crm cluster init` configures in a new cluster.

    `vip` is ADDRESS or ADDRESS/PREFIX. `followed` is the health check, if any, that decides on which host the IP runs.
    `driver` is the value of --routed-by, if a provider routes the address.
    """

    vip: str = ""
    followed: FailoverIpHealthCheck | None = None
    driver: str = ""

    @property
    def routed_by(self) -> RoutedBy | None:
        """The parsed `driver`. Raises Refused if that is invalid."""
        return parse_routed_by(self.driver, is_ipv6=":" in self.vip) if self.driver else None


def create(
    session: CommandContext,
    first: InitialFailoverIp,
    links: Sequence[str],
    cluster: str,
    *,
    is_agreed: bool,
    nodes: Sequence[str] = (),
) -> bool:
    """Create a cluster with this host as its first node. If `is_agreed` is set, do not ask for confirmation.

    `links` holds one local address or interface for each cluster link. If it is empty, the address is detected. `nodes`
    names the hosts that are about to be added. If this raises Refused, the host is as it was.
    """
    is_unfinished = cluster_members.is_setup_unfinished() and _matches_existing_config(cluster, links)
    if not is_unfinished and not _is_init_interrupted_before_start():
        cluster_members.refuse_if_already_in_a_cluster()
    _refuse_bad_options(first, cluster)
    wanted = _parse_failover_ip(first.vip)
    token = routed_failover_ip.ask_for_token(session, first.routed_by)
    if is_unfinished:
        cluster_members.start_daemons_and_wait(session)
        session.output.write(f"The cluster {cluster} is already running: adding what is missing.")
        _commit_initial_configuration(session, wanted and _with_prefix_length(wanted, first, all_own_networks()), first, token)
        return True

    own = _local_link_addresses(None if first.routed_by else wanted, links)
    if wanted is not None:
        networks = (*own, *all_own_networks())
        wanted = _with_prefix_length(wanted, first, networks)
        refuse_unusable_failover_ip(wanted, _addresses_of_hosts(nodes), networks)
        if not first.routed_by:  # A hypervisor answers ARP for addresses that no host has.
            session.output.print_reports(doubts_about_failover_ip(wanted, networks))
    name, write = cluster_members.host_name(), session.output.write
    places = " and ".join(str(each.ip) for each in own)
    write(f"{name} ({places}) becomes the first node of the cluster {cluster}" + (f", with {wanted}" if wanted else "") + ".")
    if not is_agreed and not session.output.require_confirmation("Go on", "cluster", "crm cluster init --yes"):
        return False

    cluster_members.refuse_if_host_cannot_be_a_node()
    with _undone_on_failure(session):
        cluster_members.write_config_and_start(session, initial_corosync_conf(cluster, name, own), os.urandom(KEY_BYTES_DEFAULT))
        write(f"The cluster is running. Its key is {DEFAULT_AUTHKEY_PATH}, its configuration {CONFIG_FILE}.")
        _commit_initial_configuration(session, wanted, first, token)
    write(f"To undo this, run: crm cluster remove {quoted(name)}")
    if os.path.exists(OPENSTACK_CREDENTIALS_PATH):  # A new cluster has no property yet that would name its cloud.
        commands = "crm configure property openstack-cloud=NAME; crm openstack third-vote on"
        session.output.info(f"on OpenStack, two servers need no witness. Once the second has joined, run: {commands}")
    return True


def requested_links(arguments: InitArguments) -> tuple[str, ...]:
    """Return the `links` for `create`: those of `-i`, completed as `-I` and `-M` ask. Raise Refused if that is ambiguous."""
    links = arguments.links
    if arguments.is_ipv6:
        links = tuple(map(ipv6_link_address, links or ("",)))
    if arguments.wants_second_link and len(links) < 2:
        (first,) = _local_link_addresses(None if arguments.routed_by else _parse_failover_ip(arguments.vip), links)
        links = (str(first.ip), second_link_address(first))
    return links


def _refuse_bad_options(first: InitialFailoverIp, cluster: str) -> None:
    if first.followed is not None and not first.vip:
        raise Refused(error("cluster.vip", "a check without an address moves nothing", "", "--vip 172.16.0.100/24"))
    if first.routed_by is not None and not first.vip:
        raise Refused(error("cluster.vip", "--routed-by needs the address that the provider routes", "", "--vip 203.0.113.7"))
    if not _CLUSTER_NAME_PATTERN.fullmatch(cluster):
        raise Refused(error("cluster.name", f"a cluster cannot be called {cluster[:60]!r}", "", "letters, digits, - and _"))


def initial_crm_text(arguments: InitArguments, hosts: Mapping[str, str]) -> str:
    """Return the whole configuration that `init` commits for these arguments. Raise Refused if they are not valid.

    `hosts` maps the nodes' own addresses to their names. The text does not depend on the host that computes it.
    """
    first = InitialFailoverIp(arguments.vip, health_check_from_options(arguments.check), arguments.routed_by)
    _refuse_bad_options(first, arguments.name)
    vip = _parse_failover_ip(first.vip)
    if vip is None:
        return INITIAL_CRM_CONFIGURATION
    if "/" not in first.vip and not first.routed_by:
        raise Refused(error("cluster.vip", f"{vip.ip} has no prefix length", "", f"write that of its network, as in {vip.ip}/24"))
    refuse_unusable_failover_ip(vip, hosts)
    # A routed address works on any interface, and every host has lo.
    return INITIAL_CRM_CONFIGURATION + failover_ip_crm_text(vip, first, nic="lo" if first.routed_by else "")


def _addresses_of_hosts(others: Sequence[str]) -> dict[str, str]:
    """Return the name of the owner for each address of this host and of the hosts `others`, as far as they resolve."""
    names = [without_user(host) for host in others]
    found = {resolve_host_name(name, version) or "": name for name in names for version in ("ipv4", "ipv6")}
    return found | dict.fromkeys((*own_addresses(), *(str(each.ip) for each in all_own_networks())), "this host")


@contextlib.contextmanager
def _undone_on_failure(session: CommandContext) -> Iterator[None]:
    """Reset this host if the block raises Refused, and restore the corosync.conf that its distribution came with."""
    conf = Path(CONFIG_FILE)
    before = conf.read_bytes() if conf.exists() else None
    link = conf.readlink() if conf.is_symlink() else None
    try:
        yield
    except Refused:
        with contextlib.suppress(Refused, OSError):  # The first fault is the one to report.
            cluster_members.reset_host(session)
            if link is not None:  # The reset has set only the link aside. Its target still has the new text.
                conf.symlink_to(link)
            if before is None:
                conf.resolve().unlink(missing_ok=True)
            else:
                conf.write_bytes(before)
            session.output.info("the cluster was not created, and this host is as it was")
        raise


def _matches_existing_config(cluster: str, links: Sequence[str]) -> bool:
    """Return True if the existing corosync.conf matches the requested cluster name and links, with this host as first node."""
    with contextlib.suppress(OSError, Refused):
        config = read_cluster_config()
        first, own = config.nodelist[0], [interface_ipv4_address(link) for link in links]
        is_own = (config.totem.cluster_name, first.name) == (cluster, cluster_members.host_name())
        return is_own and (not own or own == [address for _, address in first.addresses])
    return False


def _is_init_interrupted_before_start() -> bool:
    """Return True if an interrupted `cluster init` wrote the existing corosync.conf, and the cluster has never run here."""
    with contextlib.suppress(OSError, Refused):
        config = read_cluster_config()
        addresses = [ipaddress.ip_interface(address) for node in config.nodelist for _, address in node.addresses]
        text = initial_corosync_conf(config.totem.cluster_name, cluster_members.host_name(), addresses)
        return read_corosync_conf() == text and not cluster_members.has_manager_ever_run()
    return False


def initial_corosync_conf(cluster_name: str, node_name: str, links: Sequence[Interface]) -> str:
    addresses = "\n".join(f"    ring{number}_addr: {each.ip}" for number, each in enumerate(links))
    return COROSYNC_CONF_TEMPLATE.format(cluster=cluster_name, addresses=addresses, name=node_name, log=cluster_members.LOG_FILE)


def _local_link_addresses(vip: Interface | None, links: Sequence[str]) -> list[Interface]:
    """Return this host's address on each link. Raise Refused if two are in one network, because they would fail together."""
    if len(links) < 2:
        return [choose_cluster_address(vip, interface_ipv4_address(links[0]) if links else "")]
    found = [choose_cluster_address(None, interface_ipv4_address(link)) for link in links]
    networks = [each.network for each in found]
    if len(set(networks)) < len(networks):
        what = f"{' and '.join(links)} are not separate links"
        raise Refused(error("cluster.address", what, "they are in one network", "name one address for each network"))
    if len(found) > LINKS_MAX:
        raise Refused(error("cluster.address", f"there can be {LINKS_MAX} links, not {len(found)}"))
    return found


def _with_prefix_length(vip: Interface, first: InitialFailoverIp, local_networks: Sequence[Interface]) -> Interface:
    """Return the failover IP with the prefix length of its local network, unless the user specified a prefix."""
    if "/" in first.vip:
        return vip
    near = next((each for each in local_networks if vip.ip in each.network), vip if first.routed_by else local_networks[0])
    return ipaddress.ip_interface(f"{vip.ip}/{near.network.prefixlen}")


def _parse_failover_ip(text: str) -> Interface | None:
    if not text:
        return None
    try:
        return ipaddress.ip_interface(text)
    except ValueError:
        what = f"{text[:60]!r} is not an address"
        raise Refused(error("cluster.vip", what, "", "for example, --vip 172.16.0.100/24")) from None


def failover_ip_crm_text(vip: Interface, first: InitialFailoverIp, nic: str) -> str:
    """Return the crm statements for a new cluster's failover IP, and for the health check that it follows, if any."""
    parameters = [f"ip={vip.ip}", f"cidr_netmask={vip.network.prefixlen}"]
    parameters += [format_name_value("nic", nic)] if nic else []
    parameters += routed_failover_ip.routed_parameters(first.routed_by) if first.routed_by else []
    text = FAILOVER_IP_CRM_TEMPLATE.format(parameters=" ".join(parameters))
    return text if first.followed is None else text + first.followed.configuration("ha-vip", "ha-vip-check")


def _interface_to_name(vip: Interface, first: InitialFailoverIp) -> str:
    """Return the interface for an address from outside this host's networks, or "" if the routes can choose one."""
    is_routed = first.routed_by is not None or vip.network.num_addresses == 1
    if not is_routed or any(vip.ip in each.network for each in all_own_networks()):
        return ""
    return default_route_interface(vip.version) or "lo"


def _commit_initial_configuration(session: CommandContext, vip: Interface | None, first: InitialFailoverIp, token: str) -> None:
    """Commit a new cluster's initial configuration, keeping existing settings, and wait for its failover IP to come up.

    The failover IP and its health check are both optional.
    Fencing is turned off: a new cluster has no fence device, and with fencing on it would start no resource.
    """
    from standfast.compat.sbd_times import options_by_pacemaker2_name
    from standfast.shell.editing.configure_session import EditState

    edit = EditState(session.cluster.configuration())
    text = "" if "stonith-enabled" in options_by_pacemaker2_name(edit.now.root) else INITIAL_CRM_CONFIGURATION
    if vip is not None and edit.now.find_resource("ha-vip") is None:
        text += failover_ip_crm_text(vip, first, _interface_to_name(vip, first))
    if token:
        routed_failover_ip.store_token(session, "ha-vip", token)
    if text:
        edit.replace(editing.load(edit.now, parse_text(text, "init", providers), editing.LoadMethod.UPDATE, (), frozenset()))
        open_probe_ports(session.output, edit.now.root)
        edit.commit(session.cluster)
    if vip is None:
        return
    until_s = time.monotonic() + FAILOVER_IP_START_TIMEOUT_S
    while time.monotonic() < until_s:
        if is_local_address(str(vip.ip)):
            session.output.write(f"{vip.ip} is served here.")
            if first.routed_by:
                routed_failover_ip.wait_for_route(session, "ha-vip")
            return
        time.sleep(0.05)
    session.output.warn(
        f"{vip.ip} is configured, but not up after {FAILOVER_IP_START_TIMEOUT_S:g} s", "crm status; crm resource why ha-vip"
    )


@dataclass(frozen=True, slots=True)
class FailoverIpHealthCheck:
    """A health check that decides where a failover IP runs. The IP prefers the hosts where the check passes.

    If `is_strict` is set, the IP may run only on those hosts.
    """

    parameters: tuple[tuple[str, str], ...]
    interval: str = INTERVAL
    is_strict: bool = False

    def configuration(self, ip_resource: str, check_name: str) -> str:
        """Return the crm statements that define this health check as the resource `check_name`.

        They include a location rule that places the failover IP resource `ip_resource` where the check passes.
        """
        params = " ".join(format_name_value(key, value) for key, value in self.parameters)
        rule = f"-inf: {check_name} eq 0" if self.is_strict else f"{HEALTHY_HOST_SCORE}: {check_name} eq 1"
        template = HEALTH_CHECK_CRM_TEMPLATE
        if self.is_strict:
            template += STRICT_CHECK_ORDER_CRM_TEMPLATE
        timeout_s = operation_timeout_s(dict(self.parameters).get("timeout", ""))
        operations = f"op monitor interval={self.interval} timeout={timeout_s}s"
        if timeout_s > OPERATION_TIMEOUT_S:
            operations += f" op start timeout={timeout_s}s interval=0s"
        return template.format(address=ip_resource, name=check_name, params=params, operations=operations, rule=rule)


def health_check_from_options(option_values: Mapping[str, str]) -> FailoverIpHealthCheck | None:
    """Return the health check that the `cluster init` options describe, or None. Raise Refused if the options are invalid."""
    check, follow = option_values.get("--check", ""), option_values.get("--follow", "")
    if follow and check:
        raise Refused(error("cluster.check", "--check and --follow are mutually exclusive", "", "an address follows one of them"))
    if not (follow or check):
        if lost := [name for name in (*HEALTH_CHECK_TUNING_OPTIONS, "--strict") if name in option_values]:
            what = f"{lost[0]} configures a check, but no check was given"
            raise Refused(error("cluster.check", what, "", '--check "killall -0 haproxy"'))
        return None
    if follow and follow not in PATRONI_CHECK_URLS:
        raise Refused(
            error("cluster.follow", f"nothing is known of {follow!r}", "", f"--follow {' or '.join(PATRONI_CHECK_URLS)}")
        )
    interval = option_values.get("--interval", PATRONIS_INTERVAL if follow else INTERVAL)
    if not parse_ms(interval):
        raise Refused(error("cluster.interval", f"{interval!r} is not a valid check interval", "", "--interval 2s"))
    named = [("check", PATRONI_CHECK_URLS[follow]), ("elsewhere", "503")] if follow else [("check", check)]
    named += [(name[2:], option_values[name]) for name in ("--fall", "--rise", "--timeout") if name in option_values]
    health_checks.parse("ha-vip-check", tuple(named))
    return FailoverIpHealthCheck(tuple(named), interval, "--strict" in option_values)
