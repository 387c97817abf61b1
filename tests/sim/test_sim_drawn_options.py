"""Every option and built-in agent that can start, stop or move something is drawn by the first seeds, or names its test.

A new option fails here until a seed draws it, or until one of the lists below has it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from importlib.resources import files
from pathlib import Path

from lxml import etree

from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.option_table import OPERATION_ATTRIBUTES, PROPERTIES, RESOURCE_META
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD
from standfast.engine.quorum_settings import QuorumSettings
from tests.sim.runs.__main__ import plan_of
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.checked_cluster import CheckedCluster

TESTS = Path(__file__).parents[1]
SEEDS = 500
SURROUNDINGS = "witness bgp routing-provider single-address-card init container import level-7 first-level-fails"
FENCING = "fencing-level pcmk_delay_base pcmk_delay_max"
SET_BY_COMMAND = {" cluster true": "maintenance-mode", "maintenance ": "maintenance", "role ": "target-role"}

MOVES_NOTHING = """
    cluster-name cluster-delay cluster-ipc-limit election-timeout join-integration-timeout join-finalization-timeout
    remove-after-stop pe-error-series-max pe-warn-series-max pe-input-series-max dc-version cluster-infrastructure
    last-lrm-refresh openstack-id openstack-dvr enable-acl description readiness readiness-validate readiness-files
    readiness-ignore readiness-command op.record-pending replication-key
    IPaddr2.netmask IPaddr2.broadcast IPaddr2.proto IPaddr2.iflabel IPaddr2.lvs_support IPaddr2.lvs_ipv6_addrlabel
    IPaddr2.lvs_ipv6_addrlabel_value IPaddr2.arp_interval IPaddr2.arp_count IPaddr2.arp_count_refresh IPaddr2.arp_bg
    IPaddr2.arp_sender IPaddr2.send_arp_opts IPaddr2.flush_routes IPaddr2.run_arping IPaddr2.nodad IPaddr2.noprefixroute
    IPaddr2.preferred_lft IPaddr2.tickle_connections IPaddr2.api_token
    check.user check.name check.elsewhere notify.user notify.group notify.routes notify.rules notify.notify_fault
    notify.notify_stop notify.notify_master_rx_lower_pri
"""
TESTED_ELSEWHERE = {
    # The simulator has no such host, device or script.
    "live/remote_nodes/test_live_remote_nodes.py": "remote",
    "live/remote_nodes/test_live_long_guest_nodes.py": """
        container-attribute-target remote-node remote-addr remote-port remote-connect-timeout remote-allow-migrate
        fence-remote-without-quorum
    """,
    "live/fencing/test_live_debian_sbd.py": "have-watchdog",
    "unit/engine/test_engine_third.py": "quorum.device_keeps_note",  # The days of tests/sim/databases draw it, too.
    "live/addresses/test_live_shell_agent.py": "native IPaddr2.unique_clone_address globally-unique clone-node-max",
    "live/addresses/test_live_ip.py": "IPaddr2.check_link_status",
    "live/addresses/test_live_long_lease.py": "IPaddr2.lease",
    "live/migration/test_live_long_keepalived_twins.py": "notify.preempt_delay notify.notify notify.nopreempt",
    "live/diagnosis/test_live_long_verdict_times.py": "load-threshold",
    "openstack/test_openstack_faults.py": "openstack-allow",
    "live/rigs/shared_disk.py": "provides",
    "live/guides/azure-sles-hana.toml": "priority-fencing-delay",
    "live/guides/suse-nfs-drbd.toml": "promoted-max promoted-node-max",
    # Seeds draw both of its values only as defaults, with and without lone-boot=serve.
    "unit/scheduler/test_scheduler_old_data.py": "old-data",
    # The databases have seeds and a judge of their own.
    "sim/databases/database_cluster.py": "replication",
    # The checker does not know what these options promise.
    "sim/test_sim_one_primary.py": "split-brain",
    "live/services/test_live_long_rare_options.py": """
        startup-fencing shutdown-lock shutdown-lock-limit requires op.interval-origin check.init_fail demote-on-dark-link
    """,
    # Nor these. test_live_long_agent_calls.py holds them to Pacemaker's calls.
    "agent_calls/histories.py": """
        is-managed clone-max op.on-fail op.enabled symmetric-cluster stop-all-resources start-failure-is-fatal
        enable-startup-probes stop-orphan-resources stop-orphan-actions node-health-strategy node-health-base node-health-green
        node-health-yellow node-health-red allow-unhealthy-nodes container
    """,
}
OTHER_SPELLINGS = {*NEW_OPTION_NAME_BY_OLD.values(), "master-max", "master-node-max"}
QUORUM_NUMBERS = {"expected_votes", "last_man_standing_window_ms"}
"""These only change the numbers with which the drawn quorum options count."""


def all_options() -> set[str]:
    names = {*PROPERTIES, *RESOURCE_META, *(f"op.{name}" for name in OPERATION_ATTRIBUTES)} - OTHER_SPELLINGS
    names |= {f"quorum.{field.name}" for field in fields(QuorumSettings) if field.name not in QUORUM_NUMBERS}
    for (_, _, agent), package in NATIVE_AGENTS.items():
        names.add(agent)
        if agent != "remote":
            metadata = etree.fromstring(files(package).joinpath("metadata.xml").read_bytes())
            names |= {f"{agent}.{each.get('name')}" for each in metadata.iter("parameter")}
    return names | {*SURROUNDINGS.split(), *FENCING.split()}


def options_of(plan: RunPlan) -> Iterator[str]:
    settings = plan.settings
    yield from (*settings.parts.split("+"), settings.setup, f"level-{settings.old_level}", f"first-level-{settings.first_level}")
    yield "witness" if settings.witness else ""
    yield from (name for words, name in SET_BY_COMMAND.items() if words in plan.text())
    for field in fields(QuorumSettings):
        if getattr(settings.quorum, field.name) != getattr(QuorumSettings(), field.name):
            yield f"quorum.{field.name}"
    for operation in CheckedCluster(plan.seed, settings).people.first_operations():
        prefix = "op." if "tuning-op_defaults" in operation["xml"] else ""
        yield from (f"{prefix}{name}" for name in _options_in(etree.fromstring(operation["xml"])))


def _options_in(xml: etree._Element) -> Iterator[str]:
    yield from (each.tag for each in xml.iter("fencing-level"))
    yield from (f"op.{name}" for operation in xml.iter("op") for name in operation.attrib)
    for pair in xml.iter("nvpair"):
        owner = pair.getparent().getparent()
        is_parameter = pair.getparent().tag == "instance_attributes" and owner.get("class") == "ocf"
        yield from (owner.get("type"), f"{owner.get('type')}.{pair.get('name')}") if is_parameter else (pair.get("name"),)


def listed_options() -> set[str]:
    return {name for names in (MOVES_NOTHING, *TESTED_ELSEWHERE.values()) for name in names.split()}


def test_first_seeds_draw_every_option_that_no_list_excuses() -> None:
    missing = all_options() - listed_options()
    for seed in range(1, SEEDS + 1):
        missing.difference_update(options_of(plan_of(seed, is_basic=False)))
        if not missing:
            return
    raise AssertionError(f"no seed draws {', '.join(sorted(missing))}")


def test_listed_options_exist_and_their_tests_mention_them() -> None:
    assert listed_options() <= all_options()
    for file, names in TESTED_ELSEWHERE.items():
        text = (TESTS / file).read_text()
        assert [name for name in names.split() if name.rpartition(".")[2] not in text] == [], file


def test_most_days_begin_with_what_our_own_commands_write() -> None:
    days = [plan_of(seed, is_basic=False) for seed in range(0, 40, 2)]
    assert sum(bool(day.settings.setup) for day in days) > len(days) / 2
