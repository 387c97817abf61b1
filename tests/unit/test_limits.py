"""Input past each limit in docs/reference.md is refused quickly, in little memory, with an error that names the limit."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import gzip
import io
import multiprocessing
import os
import re
import resource
import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.api.request_fields import first_invalid_field_error
from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind, Origin, encode_change
from standfast.cib.cib_document import Cib
from standfast.client.daemon_connection import Connection
from standfast.engine.embedded.cluster_reload import ConfigReloadProtocol
from standfast.engine.engine_effects import ReloadedSettings
from standfast.engine.quorum_settings import QuorumSettings
from standfast.executor import agent_environment, agent_metadata
from standfast.host.secret_files import write_secret
from standfast.shell.crm_command import main as crm
from standfast.tools import config_check, fence_openstack, import_keepalived
from standfast.tools.pacemaker import cibadmin, crm_diff, crm_simulate, crm_verify
from standfast.web.http_server import HttpServer, Response
from tests.unit.doc_scripts import script

LIMITS = script("docs/limits.py").LIMITS
MIB = 1 << 20
MEMORY_BYTES_MAX = 300 * MIB
CPU_S_MAX = 1.0
CIB = (
    '<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/><nodes/>'
    "<resources/><constraints/></configuration><status>{}</status></cib>"
)
INSTANCE = "vrrp_instance web {\nvirtual_ipaddress {\n172.16.0.100/24\n}\n}\n"


def file(content: str | bytes, name: str = "input") -> str:
    Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    return name


def endless_file() -> str:
    with open("endless", "wb") as stream:
        stream.truncate(1 << 32)
    return "endless"


def bomb() -> str:
    return file(gzip.compress(b" " * MIB) * 1000)


def load(text: str) -> int:
    return crm(["configure", "load", "update", file(text)])


def create_failover_ips(count: int) -> int:
    primitives = "".join(f'<primitive id="ip{n}" class="ocf" provider="heartbeat" type="IPaddr2"/>' for n in range(count))
    return cibadmin.main(["--replace", "--scope", "resources", "-x", file(f"<resources>{primitives}</resources>")])


def create_ipv6_failover_ips(count: int, lease_s: int) -> int:
    primitives = "".join(
        f'<primitive id="ip{n}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="set{n}">'
        f'<nvpair id="address{n}" name="ip" value="fd00::1:{n}"/><nvpair id="lease{n}" name="lease" value="{lease_s}"/>'
        "</instance_attributes></primitive>"
        for n in range(count)
    )
    return cibadmin.main(["--replace", "--scope", "resources", "-x", file(f"<resources>{primitives}</resources>")])


def status_of(path: str) -> int:
    os.environ["CIB_file"] = path  # noqa: SIM112
    return crm(["status"])


def check_corosync_conf(text: str) -> int:
    return config_check.main([file("totem {\nversion: 2\n}\n" + text)])


def import_conf(text: str) -> int:
    return import_keepalived.main([file(INSTANCE + text)])


def encode(*operations: Operation) -> None:
    encode_change(Change(operations, Origin()))


def grow_configuration(size_bytes: int) -> None:
    tags = "".join(f'<nvpair id="p{n}" name="p{n}" value="{"x" * MIB}"/>' for n in range(size_bytes // MIB))
    added = Operation(OpKind.CREATE, "crm_config", xml=f'<cluster_property_set id="large">{tags}</cluster_property_set>')
    apply(Cib.empty(), Change((added,), Origin(level=NEWEST_PROTOCOL_LEVEL)))


def send_corosync_conf(text: str) -> None:
    protocol = ConfigReloadProtocol(NodeId(1), 1, {}, lambda *_: None)
    protocol.request(0, ReloadedSettings(1000, 375, 0, (), (), (), QuorumSettings()), text)


def run_agent(*parameters: tuple[str, str]) -> None:
    request = OperationRequest("db", Agent(AgentClass.OCF, "heartbeat", "Dummy"), "start", 0, 1000, parameters, (), "")
    agent_environment.ocf_environment(request, agent_environment.Settings("n1"))


def send(**fields: object) -> None:
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("manager.sock")
        server.listen()
        Connection("manager", ".", timeout_s=1).call("plan", **fields)


def check_request(verb: str, **fields: object) -> None:
    fault = first_invalid_field_error({"verb": verb, **fields})
    if fault is not None:
        raise Refused(fault)


def send_to_web_page(target: str, form: str = "") -> bool:
    """Print the web server's response to a POST request, and return True if it is a refusal."""

    async def accept(_request: object) -> Response:
        return Response(200)

    async def exchange() -> str:
        server = HttpServer(accept)
        reader, writer = await asyncio.open_connection("127.0.0.1", await server.start("127.0.0.1", 0, None))
        headers = "Host: x\r\nConnection: close\r\nContent-Type: application/x-www-form-urlencoded"
        writer.write(f"POST {target} HTTP/1.1\r\n{headers}\r\nContent-Length: {len(form)}\r\n\r\n{form}".encode())
        return (await reader.read()).decode()

    head, _, text = asyncio.run(exchange()).partition("\r\n\r\n")
    print(text)
    return head.startswith("HTTP/1.1 4")


def nested_list(depth: int) -> list:
    return [nested_list(depth - 1)] if depth else []


def node_state_with_attributes(count: int) -> str:
    spellings = (' a{}="1"', "\na{} = '>'", '\ta{}="\'"')
    return "<node_state" + "".join(spellings[number % 3].format(number) for number in range(count)) + "/>"


CASES: dict[str, list[Callable[[], object]]] = {
    "CIB, or any other XML file, after decompression": [
        lambda: crm_verify.main(["-x", endless_file()]),
        lambda: crm_verify.main(["-x", bomb()]),
        lambda: cibadmin.main(["--replace", "-x", endless_file()]),
        lambda: crm_simulate.main(["-S", "-x", bomb()]),
        lambda: crm_diff.main(["-o", "cib.xml", "-n", endless_file()]),
        lambda: status_of(bomb()),
        lambda: crm(["configure", "load", "update", endless_file()]),
        lambda: crm(["-f", endless_file()]),
    ],
    "configuration in the CIB, without indentation": [lambda: grow_configuration(17 * MIB)],
    "nesting of the CIB": [
        lambda: crm_verify.main(["-x", file(CIB.format("<a>" * 70 + "</a>" * 70))]),
        lambda: cibadmin.main(["--replace", "-x", file(CIB.format("<a>" * 70 + "</a>" * 70))]),
    ],
    "XPath": [lambda: cibadmin.main(["--query", "--xpath", "/cib" * 300])],
    "one change of a running cluster": [lambda: encode(Operation(OpKind.CREATE, xml=os.urandom(1_100_000).hex()))],
    "operations in one change": [lambda: encode(*[Operation(OpKind.BUMP)] * 5000)],
    "IPv6 addresses among them, which Linux renews slowly": [
        lambda: create_ipv6_failover_ips(513, lease_s=2),
        lambda: create_ipv6_failover_ips(1025, lease_s=10),
    ],
    "failover IPs": [lambda: create_failover_ips(2049)],
    "text for `crm`": [lambda: load("#" * 9 * MIB), lambda: load("node" + "\0" * 9 * MIB + "x")],
    "statements in a text for `crm`": [lambda: load("node a\n" * 60_000)],
    "words in one statement": [lambda: load("group g" + " a" * 60_000)],
    "name of a resource or constraint in `crm`": [lambda: load(f"primitive {'a' * 300} Dummy")],
    "cluster script": [lambda: crm(["script", "show", os.path.abspath(file("#" * 2 * MIB, "script.yml"))])],
    "corosync.conf": [lambda: config_check.main([endless_file()])],
    "corosync.conf that `crm` sends to the other nodes": [lambda: send_corosync_conf("#" * 600_000)],
    "lines of corosync.conf, without comments": [lambda: check_corosync_conf("a {\n}\n" * 4000)],
    "line of corosync.conf": [lambda: check_corosync_conf(f"logging {{\nlogfile: {'a' * 600}\n}}\n")],
    "nesting of corosync.conf": [lambda: check_corosync_conf("a {\n" * 20 + "}\n" * 20)],
    "nodes in corosync.conf": [
        lambda: check_corosync_conf(
            "nodelist {\n" + "".join(f"node {{\nring0_addr: fd00::{n}\nnodeid: {n}\n}}\n" for n in range(1, 400)) + "}\n"
        )
    ],
    "keepalived.conf, and each included file": [
        lambda: import_conf("# a comment\n" * 100_000),
        lambda: import_conf(f"include {endless_file()}\n"),
    ],
    "line of keepalived.conf, with its variables": [
        lambda: import_conf("$A=" + "${A}" * 8 + "\nx ${A}\n"),
        lambda: import_conf("$A=\\\n" + "x\\\n" * 40_000),
    ],
    "keepalived.conf with includes and variables": [
        lambda: import_conf("\n" * 110_000),
        lambda: import_conf("a b c d\n" * 110_000),
        lambda: import_conf("~SEQ(i, 1, 110000) a b ${i}\n"),
        lambda: import_conf(f"$A={'a' * 60_000}\n" + "${A}\n" * 1000),
    ],
    "nesting of keepalived's variables, includes or braces": [
        lambda: import_conf("$A=x${A}\n${A}\n"),
        lambda: import_conf("include input\n"),
        lambda: import_conf("a {\n" * 20),
    ],
    "one parameter of a resource": [lambda: run_agent(("a", "a" * 70_000))],
    "all parameters of a resource": [lambda: run_agent(*((f"a{n}", "a" * 60_000) for n in range(20)))],
    "secret": [lambda: write_secret(Path("secrets"), "db", "password", "a" * 70_000)],
    "metadata of an agent": [lambda: agent_metadata.parse(b" " * 2 * MIB)],
    "openrc file": [lambda: fence_openstack.cloud_config_from_openrc(endless_file())],
    "request to the local API": [lambda: send(xml="a" * 17 * MIB)],
    "nesting of a request": [lambda: check_request("status", id=nested_list(20))],
    "name in a request": [lambda: check_request("resource.cleanup", resource="a" * 2000)],
    "number in a request's XML": [lambda: check_request("plan", xml="9" * 5000)],
    "attributes of one element in a request's XML": [
        lambda: check_request("cib.apply", operations=[{"kind": "modify", "xml": node_state_with_attributes(257)}]),
        lambda: check_request("plan", xml=CIB.format(node_state_with_attributes(256) * 100 + node_state_with_attributes(80_000))),
    ],
    "facts of a history entry": [lambda: check_request("history.add", facts={"reason": "a" * 70_000})],
    "form on the web page, URL-encoded": [lambda: send_to_web_page("/configure", "text=" + "a" * 9000)],
    "URL and headers of a request to the web page": [
        lambda: send_to_web_page("/" + "a" * 17_000),
        lambda: send_to_web_page("/" + "a" * 40_000),
    ],
    "fields in a form or URL of the web page": [
        lambda: send_to_web_page("/do", "a=1&" * 257),
        lambda: send_to_web_page("/do?" + "a=1&" * 257),
    ],
}
"""For each row of the table, calls that exceed its limit. Each returns an exit code or raises an error for the user."""


def run_limited(case: Callable[[], object], results: multiprocessing.SimpleQueue) -> None:
    """Run the case in this child process with little memory. Put (is refused, error text, CPU seconds) into `results`."""
    gc.freeze()  # Otherwise the case would be charged for scanning all objects that it inherits from pytest.
    used_bytes = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (used_bytes + MEMORY_BYTES_MAX,) * 2)
    resource.setrlimit(resource.RLIMIT_CPU, (10, 10))
    errors = io.StringIO()
    begun_s = time.process_time()
    with contextlib.redirect_stderr(errors), contextlib.redirect_stdout(errors):
        try:
            is_refused = case() not in (0, None)
        except (Refused, Malformed, OSError) as fault:
            is_refused = True
            errors.write(str(fault))
    results.put((is_refused, errors.getvalue()[:2000], time.process_time() - begun_s))


def spellings(limit: str) -> list[str]:
    """Return the ways in which an error may name a limit of the table, such as "1 MiB" and "1048576"."""
    found = []
    for number, unit in re.findall(r"(\d+)(?: (KiB|MiB))?", limit.replace(",", "")):
        found += [f"{number} {unit}".strip(), str(int(number) * {"": 1, "KiB": 1024, "MiB": MIB}[unit])]
    return found


def test_every_documented_limit_has_a_test_case() -> None:
    assert CASES.keys() == LIMITS.keys()


def test_xml_attribute_limit_applies_per_element_not_per_document() -> None:
    check_request("cib.apply", operations=[{"kind": "modify", "xml": CIB.format(node_state_with_attributes(256) * 2)}])
    with pytest.raises(Refused, match="at most 256 attributes"):
        check_request("cib.apply", operations=[{"kind": "modify", "xml": CIB.format(node_state_with_attributes(257))}])


@pytest.mark.slow
@pytest.mark.timed
@pytest.mark.parametrize(("name", "number"), [(name, number) for name, cases in CASES.items() for number in range(len(cases))])
def test_input_past_a_limit_is_refused(name: str, number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("CIB_file", file(CIB.format(""), "cib.xml"))
    context = multiprocessing.get_context("fork")
    results = context.SimpleQueue()
    child = context.Process(target=run_limited, args=(CASES[name][number], results))
    child.start()
    child.join()
    assert child.exitcode == 0
    is_refused, said, cpu_s = results.get()
    assert is_refused, said
    assert any(re.search(rf"\b{spelling}\b", said.replace(",", "")) for spelling in spellings(LIMITS[name])), said
    assert cpu_s < CPU_S_MAX
    assert Path("cib.xml").read_text() == CIB.format("")
