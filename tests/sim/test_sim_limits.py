"""Input just within each limit of docs/reference.md, on three nodes. No daemon crashes, and a failover still works."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from standfast.api import request_fields
from standfast.base import input_limits
from standfast.base.ids import NODES_MAX, US_PER_S, NodeId
from standfast.base.input_limits import MIB
from standfast.base.operations import AgentExited, RunAgent
from standfast.base.runnable_definitions import OWN_VARIABLES_BYTES_MAX, OWN_VARIABLES_MAX
from standfast.base.secret_versions import SECRET_BYTES_MAX, SecretParameterId, SecretVersion
from standfast.cib.change_format import CHANGE_BYTES_MAX, OPERATIONS_PER_CHANGE_MAX, XPATH_CHARS_MAX
from standfast.cib.cib_document import XML_NESTING_DEPTH_MAX
from standfast.config import cluster_config
from standfast.crm_language import lexer
from standfast.engine.embedded.cluster_reload import CHANGED_FILE_BYTES_MAX
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX
from standfast.engine.engine_effects import EngineEffect, PeerConfFilesRequested, SendDatagram, SendPing
from standfast.executor import agent_metadata
from standfast.shell.levels.corosync import parse_conf_without_dns
from standfast.sim.cluster.simulated_host import SimulatedHost, SimulatedKeeper
from standfast.sim.simulated_engine import EngineHost
from standfast.web import http_server
from tests.sim.nodelist_rig import Listing, written
from tests.support.cluster import SimulatedCluster
from tests.support.fencing import Fencing
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.services import FENCING, Services, crm_cluster, service
from tests.unit.doc_scripts import script

pytestmark = pytest.mark.slow

LIMITS = script("docs/limits.py").LIMITS
OCF = 'class="ocf" provider="site" type="Service"'
LOCATION = '<rsc_location id="l{}" rsc="db" node="n3" score="0"/>'
LARGEST_OF_SIXTEEN = (input_limits.ENVIRONMENT_BYTES_MAX - OWN_VARIABLES_BYTES_MAX) // 16 - 50


class LargeInputs(Part):
    """Asserts that each message fits, and makes agents print `metadata`.

    The daemons' invariants take time linear in the configuration, so they are checked only at the end.
    """

    metadata = b"<resource-agent/>"

    def broadcast(self, proceed: Proceed, sender: NodeId, payload: bytes) -> None:
        assert len(payload) <= PAYLOAD_BYTES_MAX
        proceed(sender, payload)

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        if isinstance(effect, RunAgent) and effect.argv[-1] == "meta-data":
            assert effect.prints_metadata
            self.cluster.step_later(0, host.id, AgentExited(effect.run, 0, self.metadata, b""))
        else:
            proceed(host, effect)

    def step(self, proceed: Proceed, host: Host, event: Any) -> None:
        if host.is_up and host.stopped is None and self.cluster.hosts[host.id] is host:
            SimulatedHost.handle_or_queue_event(host, event)

    def keep(self, proceed: Proceed, host: Host, event: Any) -> None:
        if host.is_up and self.cluster.hosts[host.id] is host:
            SimulatedKeeper.handle_or_queue_event(host.keeper, event)


def primitive(name: str, count: int, chars: int, agent: str = OCF, more: str = "") -> str:
    value = random.Random(1).randbytes(chars // 2).hex()
    pairs = "".join(f'<nvpair id="p{n}-{name[:9]}" name="p{n}" value="{value}"/>' for n in range(count))
    return (
        f'<primitive id="{name}" {agent}><instance_attributes id="of-{name[:9]}">{pairs}{more}</instance_attributes></primitive>'
    )


def create(cluster: SimulatedCluster, scope: str, *xmls: str) -> None:
    reply = cluster.configure_all("n2", *((scope, xml, "create") for xml in xmls))
    assert reply["ok"], reply


def loaded(*primitives: str, fencing: str = "") -> SimulatedCluster:
    cluster = crm_cluster(service("db", on="n1"), fencing, parts=[LargeInputs()])
    cluster.meeting_s = 3
    if primitives:
        create(cluster, "resources", *primitives)
        cluster.run(2)
    return cluster


# ---- inputs of the managers ----


def run_resources(names: list[str], count: int, chars: int, cluster: SimulatedCluster) -> None:
    create(cluster, "resources", *(primitive(name, count, chars) for name in names))
    cluster.run(2)
    assert all(len(cluster.part(Services).nodes_of(name).split()) == 1 for name in names)


def properties(name: str, count: int, value: str) -> str:
    pairs = "".join(f'<nvpair id="{name}-{n}" name="{name}-{n}" value="{value}"/>' for n in range(count))
    return f'<cluster_property_set id="{name}">{pairs}</cluster_property_set>'


def fill_configuration(cluster: SimulatedCluster) -> None:
    """Fill the configuration with one request, which is then as large as a request may be."""
    create(cluster, "crm_config", properties("large", 16, "x" * (input_limits.CONFIGURATION_BYTES_MAX // 16 - 1000)))
    assert not cluster.configure("n2", "crm_config", properties("more", 1, "x" * 20_000), "create")["ok"]


def fill_cib(cluster: SimulatedCluster) -> None:
    fill_configuration(cluster)
    note = '<note id="note{}" text="{}"/>'
    create(cluster, "status", *(note.format(n, "x" * (MIB - 5000)) for n in range(15)))
    assert not cluster.configure("n2", "status", note.format("", "x" * 2 * MIB), "create")["ok"]


def nest_elements(cluster: SimulatedCluster) -> None:
    def nested(tag: str, levels: int) -> str:
        return f"<{tag}>" * levels + f"</{tag}>" * levels

    create(cluster, "status", nested("a", XML_NESTING_DEPTH_MAX - 2))
    assert not cluster.configure("n2", "status", nested("b", XML_NESTING_DEPTH_MAX), "create")["ok"]


def use_longest_xpaths(cluster: SimulatedCluster) -> None:
    half = XPATH_CHARS_MAX // 2 - 2
    for xpath in ("/cib" + "/a" * half, "(" * half + "/zzz" + ")" * half, "/a|" * (XPATH_CHARS_MAX // 3 - 1) + "/a"):
        assert cluster.ask("n2", "cib.query", xpath=xpath)
        assert cluster.ask("n2", "cib.apply", operations=[{"kind": "delete", "xpath": xpath}])


def send_largest_change(cluster: SimulatedCluster) -> None:
    noise = random.Random(1).randbytes(CHANGE_BYTES_MAX).hex()
    sizes = range(CHANGE_BYTES_MAX * 18 // 10, CHANGE_BYTES_MAX * 16 // 10, -4000)
    replies = (cluster.configure("n2", "crm_config", properties("noise", 1, noise[:size]), "create") for size in sizes)
    assert not next(replies)["ok"]
    assert any(reply["ok"] for reply in replies)


def send_most_operations(cluster: SimulatedCluster) -> None:
    create(cluster, "constraints", *map(LOCATION.format, range(OPERATIONS_PER_CHANGE_MAX)))


def add_addresses(count: int, pattern: str, cluster: SimulatedCluster) -> None:
    address = (
        '<primitive id="ip{0}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="of-ip{0}">'
        '<nvpair id="ip{0}-ip" name="ip" value="{1}"/><nvpair id="ip{0}-nic" name="nic" value="eth0"/>'
        '<nvpair id="ip{0}-mask" name="cidr_netmask" value="32"/></instance_attributes></primitive>'
    )
    create(cluster, "resources", *(address.format(n, pattern.format(n // 250, n % 250 + 1)) for n in range(count)))
    cluster.run(10)
    assert sum(len(host.addresses) for host in cluster.hosts.values()) == count


def define_longest_text(cluster: SimulatedCluster) -> None:
    count = lexer.INPUT_TEXT_CHARS_MAX // 60_000
    cluster.shell.define(*(f"property set{n}: note{n}={'x' * 59_950}" for n in range(count)))


def define_most_statements(cluster: SimulatedCluster) -> None:
    """Add what `crm` sends for this many statements. Each is a constraint, so that the scheduler reads it too."""
    locations = "".join(map(LOCATION.format, range(lexer.STATEMENTS_MAX)))
    assert cluster.configure("n2", "constraints", f"<constraints>{locations}</constraints>")["ok"]


def define_longest_statement(cluster: SimulatedCluster) -> None:
    conditions = " or ".join(f"defined a{n}" for n in range(lexer.TOKENS_PER_STATEMENT_MAX // 3 - 3))
    cluster.shell.define(f"location long db rule 1: {conditions}")


def share_largest_secret(cluster: SimulatedCluster) -> None:
    keys = [SecretParameterId("vault", f"password{n}") for n in range(20)]
    secret = random.Random(1).randbytes(SECRET_BYTES_MAX)
    for key in keys:
        cluster.host("n2").secrets.receive("", key, SecretVersion(1, "a"), secret)
    pairs = "".join(f'<nvpair id="vault-{name}" name="{name}" value="lrm://"/>' for _, name in keys)
    create(cluster, "resources", primitive("vault", 0, 0, more=pairs))
    cluster.ask("n2", "secrets")
    cluster.run(5)
    assert all(cluster.host("n3").secrets.read(key) == (SecretVersion(1, "a"), secret) for key in keys)


def print_largest_metadata(cluster: SimulatedCluster) -> None:
    """Give the agent as many parameters as fit. The history of each operation lists those whose change needs a restart."""
    parameter = f'<parameter name="{"p" * 100}{{}}" unique="1"><longdesc>{"x" * 840}</longdesc></parameter>'
    parameters = "".join(map(parameter.format, range(agent_metadata.PARAMETERS_MAX)))
    actions = '<actions><action name="reload"/></actions>'
    metadata = f'<resource-agent name="Service"><parameters>{parameters}</parameters>{actions}</resource-agent>'.encode()
    metadata = metadata.ljust(agent_metadata.XML_BYTES_MAX)
    assert agent_metadata.parse(metadata).reload_action
    cluster.part(LargeInputs).metadata = metadata
    run_resources([f"r{n}" for n in range(40)], 1, 2, cluster)


def nest_request(cluster: SimulatedCluster) -> None:
    levels = request_fields.REQUEST_NESTING_DEPTH_MAX - 2
    assert cluster.ask("n2", "history.add", kind="drill", facts={"result": json.loads("[" * levels + "]" * levels)})["ok"]


def send_longest_names(cluster: SimulatedCluster) -> None:
    for letter in "a\N{GRINNING FACE}":
        name = letter * request_fields.FIELD_CHARS_MAX
        for verb, fields in request_fields.FIELDS.items():
            if not verb.startswith("engine."):
                for field in (field for field, kind in fields.items() if kind is request_fields.NAME):
                    cluster.ask("n2", verb, **{field: name}, value="1")
        assert cluster.ask("n2", "attribute.update", name="a", value="1", user=name, client=name)


def send_longest_numbers(cluster: SimulatedCluster) -> None:
    number = "9" * request_fields.CONSECUTIVE_DIGITS_MAX
    pairs = "".join(
        f'<nvpair id="big-{name}" name="{name}" value="{number}"/>'
        for name in ("priority", "resource-stickiness", "migration-threshold", "failure-timeout")
    )
    times = f'<operations><op id="big-op" name="monitor" interval="{number}" timeout="{number}"/></operations>'
    big = f'<primitive id="big" {OCF}><meta_attributes id="big-meta">{pairs}</meta_attributes>{times}</primitive>'
    create(cluster, "resources", big)
    assert cluster.configure("n2", "constraints", f'<rsc_location id="big-home" rsc="big" node="n1" score="{number}"/>', "create")
    for name in ("fail-count-big#start_0", "last-failure-big#start_0", "master-big"):
        assert cluster.ask("n3", "attribute.update", name=name, value=number)["ok"]


def send_most_attributes(cluster: SimulatedCluster) -> None:
    attributes = "".join(f' a{n}="1"' for n in range(request_fields.ATTRIBUTES_PER_ELEMENT_MAX - 1))
    assert cluster.configure("n2", "status", f'<node_state id="3"{attributes}/>')["ok"]


def add_largest_history_entries(cluster: SimulatedCluster) -> None:
    for number in range(20):
        reason = random.Random(number).randbytes(request_fields.HISTORY_ENTRY_BYTES_MAX // 2 - 20).hex()
        assert cluster.ask("n2", "history.add", kind="drill", facts={"result": "failed", "reason": reason})["ok"]


MANAGER_INPUTS: dict[str, Callable[[SimulatedCluster], None]] = {
    "CIB, or any other XML file, after decompression": fill_cib,
    "configuration in the CIB, without indentation": fill_configuration,
    "nesting of the CIB": nest_elements,
    "XPath": use_longest_xpaths,
    "one change of a running cluster": send_largest_change,
    "operations in one change": send_most_operations,
    "failover IPs": partial(add_addresses, input_limits.FAILOVER_IPS_MAX, "10.1.{}.{}"),
    "IPv6 addresses among them, which Linux renews slowly": partial(
        add_addresses, input_limits.IPV6_FAILOVER_IPS_MAX, "fd00::{}:{}"
    ),
    "text for `crm`": define_longest_text,
    "statements in a text for `crm`": define_most_statements,
    "words in one statement": define_longest_statement,
    "name of a resource or constraint in `crm`": partial(run_resources, ["r" * lexer.NAME_CHARS_MAX], 1, 2),
    "one parameter of a resource": partial(run_resources, [f"r{n}" for n in range(8)], 1, input_limits.PARAMETER_VALUE_BYTES_MAX),
    "all parameters of a resource": partial(run_resources, ["r"], 16, LARGEST_OF_SIXTEEN),
    "secret": share_largest_secret,
    "metadata of an agent": print_largest_metadata,
    "request to the local API": fill_configuration,
    "nesting of a request": nest_request,
    "name in a request": send_longest_names,
    "number in a request's XML": send_longest_numbers,
    "attributes of one element in a request's XML": send_most_attributes,
    "facts of a history entry": add_largest_history_entries,
}
QUICK_MANAGER_INPUTS = ("one parameter of a resource", "nesting of the CIB")


def assert_failover_and_restart(cluster: SimulatedCluster) -> None:
    """Lose the node of the service, let it rejoin, and then boot all nodes from their disks."""
    cluster.lose("n1")
    cluster.run(5)
    assert cluster.part(Services).nodes_of("db") in ("n2", "n3")
    cluster.power_on("n1")
    assert [call.split()[2] for call in cluster.part(Fencing).asked if " reboot " in call] == ["n1"]
    assert len({host.node.controller.cib.digest() for host in cluster.hosts.values()}) == 1
    cluster.cut_power("n1")
    cluster.start_again("n1")
    assert cluster.host("n1").node.controller.cib.version.epoch == cluster.host("n2").node.controller.cib.version.epoch
    for host in cluster.hosts.values():
        assert host.stopped is None
        host.node.check()


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(
    "limit", [pytest.param(name, marks=() if name in QUICK_MANAGER_INPUTS else pytest.mark.thorough) for name in MANAGER_INPUTS]
)
def test_managers_fail_over_after_input_at_a_limit(limit: str) -> None:
    cluster = loaded(fencing=FENCING)
    MANAGER_INPUTS[limit](cluster)
    assert_failover_and_restart(cluster)


@pytest.mark.thorough
def test_managers_fail_over_with_the_most_parameters() -> None:
    cluster = loaded(fencing=FENCING)
    run_resources(["r"], input_limits.PARAMETERS_MAX - OWN_VARIABLES_MAX - 10, 2, cluster)
    assert_failover_and_restart(cluster)


@pytest.mark.thorough
def test_fence_device_with_the_largest_parameters_fences_two_nodes_across_a_view_change() -> None:
    hosts = '<nvpair id="hosts" name="pcmk_host_check" value="none"/><nvpair id="limit" name="pcmk_action_limit" value="-1"/>'
    cluster = loaded(primitive("switch", 16, LARGEST_OF_SIXTEEN - 20, 'class="stonith" type="fence_test"', hosts))
    cluster.shell.define("property stonith-enabled=true no-quorum-policy=ignore")
    cluster.part(Fencing).works_us = 5_000_000
    cluster.lose("n2", "n3")
    cluster.meet()
    cluster.run(5)
    assert sorted(cluster.fencings("n1")) == [(name, "reboot", "success", "n1") for name in ("n2", "n3")]


@pytest.mark.thorough
def test_node_with_more_attributes_than_fit_into_a_message_rejoins_without_the_largest() -> None:
    cluster = loaded(primitive("r", 1, 2))
    for number in range(3):
        value = random.Random(number).randbytes(450_000).hex()
        assert cluster.ask("n3", "attribute.update", name=f"large{number}", value=value)["ok"]
    assert cluster.ask("n3", "attribute.update", name="small", value="1")["ok"]
    cluster.install(1, 2)
    cluster.install(3)
    cluster.run(1)
    cluster.meet()
    assert (cluster.told("too large"), cluster.node("n3", "n1")["online"]) == (0, True)
    assert cluster.root.xpath("status//nvpair[@name='small']/@value") == ["1"]


# ---- inputs of the engines ----


def corosync_conf(more: str = "", nodes: int = 3, size_bytes: int = 0) -> str:
    listed = "".join(f"node {{\nring0_addr: fd00::{n}\nnodeid: {n}\n}}\n" for n in range(1, nodes + 1))
    text = "totem {\nversion: 2\ncluster_name: a\n}\nquorum {\nprovider: corosync_votequorum\n}\n"
    text += f"nodelist {{\n{listed}}}\n{more}"
    return text + ("#" * 99 + "\n") * max(0, (size_bytes - len(text) - 10) // 100)


class ThreeOfMany(Listing):
    """Drops the datagrams and pings for listed nodes that have no host."""

    def _perform_one(self, host: EngineHost, effect: EngineEffect) -> None:
        if not isinstance(effect, SendDatagram | SendPing) or (effect.link, effect.address) in self._targets:
            super()._perform_one(host, effect)


ENGINE_INPUTS = {
    "corosync.conf": partial(corosync_conf, size_bytes=cluster_config.COROSYNC_CONF_BYTES_MAX),
    "corosync.conf that `crm` sends to the other nodes": partial(corosync_conf, size_bytes=CHANGED_FILE_BYTES_MAX),
    "lines of corosync.conf, without comments": partial(
        corosync_conf, "a {\n}\n" * ((cluster_config.SETTING_LINES_MAX - corosync_conf().count("\n") - 1) // 2)
    ),
    "line of corosync.conf": partial(corosync_conf, f"logging {{\nlogfile: /{'a' * (cluster_config.LINE_BYTES_MAX - 10)}\n}}\n"),
    "nesting of corosync.conf": partial(
        corosync_conf, "a {\n" * cluster_config.SECTION_NESTING_MAX + "}\n" * cluster_config.SECTION_NESTING_MAX
    ),
    "nodes in corosync.conf": partial(corosync_conf, nodes=NODES_MAX),
}


@pytest.mark.thorough
@pytest.mark.parametrize("limit", ENGINE_INPUTS)
def test_engines_change_reload_and_compare_a_corosync_conf_at_a_limit(limit: str) -> None:
    text = ENGINE_INPUTS[limit]()
    listed = [node.id for node in parse_conf_without_dns(text).nodelist]
    world = ThreeOfMany(1, 1, 2, 3)
    for node in map(NodeId, (1, 2, 3)):
        world.kill(node, power=True)
        world.files[node] = written(listed, text)
        world.start(node)
    world.run(10 * US_PER_S)
    world.comment = text.replace("cluster_name: a", "cluster_name: b")
    is_by_hand = len(text) > CHANGED_FILE_BYTES_MAX
    world.change(1, *listed, is_by_hand=is_by_hand)
    world.run(3 * US_PER_S)
    world.give(NodeId(1), PeerConfFilesRequested(1, (NodeId(2),)))
    world.run(3 * US_PER_S)
    assert world.members(1) == (1, 2, 3)
    assert world.shown[NodeId(2)] == world.files[NodeId(1)] == written(listed, world.comment)


# ---- inputs of the web page, which each node serves alone ----

WEB_INPUTS = {
    "form on the web page, URL-encoded": ("/", "a=" + "b" * (http_server.BODY_BYTES_MAX - 2)),
    "URL and headers of a request to the web page": ("/" + "a" * (http_server.HEAD_BYTES_MAX - 200), ""),
    "fields in a form or URL of the web page": ("/", "&".join(f"a{n}=1" for n in range(http_server.FORM_FIELDS_MAX))),
}


@pytest.mark.parametrize("limit", WEB_INPUTS)
def test_web_server_answers_a_request_at_a_limit(limit: str) -> None:
    target, form = WEB_INPUTS[limit]

    async def accept(_request: object) -> http_server.Response:
        return http_server.Response(200)

    async def exchange() -> bytes:
        server = http_server.HttpServer(accept)
        reader, writer = await asyncio.open_connection("127.0.0.1", await server.start("127.0.0.1", 0, None))
        headers = "Host: x\r\nConnection: close\r\nContent-Type: application/x-www-form-urlencoded"
        writer.write(f"POST {target} HTTP/1.1\r\n{headers}\r\nContent-Length: {len(form)}\r\n\r\n{form}".encode())
        answer = await reader.read()
        writer.close()
        await server.stop()
        return answer

    assert asyncio.run(exchange()).startswith(b"HTTP/1.1 200")


READ_ONLY_BY_COMMANDS = (
    "cluster script",
    "keepalived.conf, and each included file",
    "line of keepalived.conf, with its variables",
    "keepalived.conf with includes and variables",
    "nesting of keepalived's variables, includes or braces",
    "openrc file",
)
"""No daemon reads these files. What a command makes of them is a change of the CIB, which has its own limits."""


def test_every_documented_limit_is_tested_or_reaches_no_daemon() -> None:
    assert sorted(LIMITS) == sorted([*MANAGER_INPUTS, *ENGINE_INPUTS, *WEB_INPUTS, *READ_ONLY_BY_COMMANDS])
