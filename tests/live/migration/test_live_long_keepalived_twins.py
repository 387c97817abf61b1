"""For the same hosts and faults, an imported cluster has the holders and the script calls of real keepalived.

Each VRRP instance models a shape from public configurations. The shapes of a site share its hosts, and meet the same faults.
`track_process` is missing because keepalived gets no process events inside a network namespace.
"""

from __future__ import annotations

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.rigs import keepalived_pairs
from tests.live.rigs.keepalived_twins import Site, block, play

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(keepalived_pairs.missing()), reason=keepalived_pairs.missing()),
]

CHECKS = (
    block("global_defs", "script_user root")
    + block("vrrp_script web", 'script "/etc/alive web"', "interval 1")
    + block("vrrp_script db", 'script "/etc/alive db"', "interval 1", "fall 2", "rise 2", "weight -20")
)


def instance(number: int, name: str, priority: int, *more: str, track: tuple[str, ...] = (), addresses: int = 1) -> str:
    ips = [f"172.16.0.{100 + number + 50 * each}/24" for each in range(addresses)]
    lists = (block("virtual_ipaddress", *ips) if ips else "", block("track_script", *track) if track else "")
    return block(
        f"vrrp_instance {name}",
        "state BACKUP",
        "interface eth0",
        f"virtual_router_id {number}",
        f"priority {priority}",
        *lists,
        *more,
    )


def tells(name: str, user: str = "") -> str:
    return f'notify "/etc/tell {name}" {user}'


def without_scripts(host: int) -> str:
    priority = 110 - 10 * host
    return (
        CHECKS
        + block("vrrp_script slow", "script /etc/slow", "interval 3")
        + block("vrrp_script unprivileged", "script /etc/unprivileged", "user nobody", "weight 20")
        + block("vrrp_script own", f'script "/etc/alive {("web", "db")[host - 1]}"', "weight -20")
        + block("vrrp_sync_group BOTH", block("group", "INNER", "OUTER"))
        + instance(1, "UNICAST", priority, block("unicast_peer", f"172.16.0.{30 - 10 * host}"))
        + instance(2, "AT_HOME_ON_2", 200 - priority, track=("db weight -30",))
        + instance(3, "FAULTS", priority, track=("web",), addresses=2)
        + instance(4, "WEIGHS", priority, track=("web weight 25", "db weight 12"))
        + instance(5, "TOO_LIGHT", priority, track=("web weight 10",))
        + instance(6, "BELOW_ONE", priority, track=("web weight -200",))
        + instance(7, "STAYS", priority, "nopreempt", track=("web", "db"))
        + instance(8, "SLOW", priority, track=("slow",))
        + instance(9, "UNPRIVILEGED", priority, track=("unprivileged",))
        + instance(10, "OWN_CHECKS", priority, track=("own",))
        + instance(11, "REVERSED", priority, track=("web weight -20 reverse",))
        + instance(12, "INNER", priority, track=("web",))
        + instance(13, "OUTER", priority, track=("db",))
    )


def with_scripts(host: int) -> str:
    priority = 110 - 10 * host
    each_state = [f'notify_{state} "/etc/tell states {state}" nobody' for state in ("master", "backup", "fault")]
    routing = (block("virtual_routes", "10.9.0.0/24 gw 172.16.0.1"), block("virtual_rules", "from 10.9.1.0/24 table 9"))
    return (
        CHECKS
        + block("vrrp_sync_group BOTH", block("group", "INNER", "OUTER"), tells("group"))
        + instance(1, "TELLS", priority, tells("generic"), track=("web", "db"))
        + instance(2, "STATES", priority, *each_state, track=("web",))
        + instance(3, "NO_ADDRESS", priority, tells("provider"), track=("db",), addresses=0)
        + instance(4, "ROUTER", priority, *routing, track=("web",))
        + instance(5, "FIRST_STAYS", priority, "nopreempt" * (host == 1), track=("db",))
        + instance(6, "SHORT_DELAY", priority, "preempt_delay 1", track=("web",))
        + instance(7, "LONG_DELAY", priority, "preempt_delay 900" * (host == 1), track=("db",))
        + instance(8, "INNER", priority, track=("web",))
        + instance(9, "OUTER", priority)
    )


def three_hosts(host: int) -> str:
    return (
        CHECKS + instance(1, "PLAIN", 250 - 50 * host) + instance(2, "CHECKED", 106 - 6 * host, tells("generic"), track=("db",))
    )


def stops_keepalived(host: int) -> str:
    return block("vrrp_script nginx", "script /etc/give-up") + instance(1, "GIVES_UP", 110 - 10 * host, track=("nginx",))


SITES = {
    "stops_keepalived": Site(stops_keepalived),
    "without_scripts": Site(without_scripts),
    "with_scripts": Site(with_scripts),
    "three_hosts": Site(three_hosts, 3),
}


@pytest.mark.parametrize(
    ("site", "episodes"),
    [
        ("without_scripts", "web-db-slow"),
        ("without_scripts", "cables-power"),
        ("with_scripts", "web-db"),
        ("with_scripts", "cables-power"),
        ("three_hosts", "db-power"),
        ("stops_keepalived", "stop"),
    ],
)
def test_imported_hosts_have_the_holders_and_script_calls_of_keepalived(site: str, episodes: str) -> None:
    play(SITES[site], episodes.split("-"), seed=1)
