"""Imports keepalived.conf texts on an imaginary machine."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from lxml import etree

from standfast.base.report import Report, Severity
from standfast.crm_language.keepalived import syntax
from standfast.crm_language.keepalived.migration import plan_migration
from standfast.crm_language.keepalived.settings import read_host
from standfast.scheduler.plan import compute_plan, unpack
from standfast.tools.rehearse import _parse_crm_text

HOSTS = ("lily", "rose", "iris")


@dataclass
class Machine:
    """A machine that has every program and user, except those in `missing`."""

    scripts: dict[str, str] = field(default_factory=dict)
    missing: tuple[str, ...] = ()
    runs_first_file: bool = True

    def has_user(self, name: str) -> bool:
        return name not in self.missing

    def can_run(self, program: str) -> bool:
        return program not in self.missing

    def can_be_changed_without_root(self, program: str) -> bool:
        return program.startswith("/home/")

    def script_text(self, path: str) -> str:
        return self.scripts.get(path, "")


class Imported(NamedTuple):
    text: str
    reports: list[Report]

    def said(self, severity: Severity) -> str:
        return "\n".join(report.as_one_line() for report in self.reports if report.severity is severity)

    def cib(self) -> etree._Element:
        nodes = "".join(f"node {number}: {name}\n" for number, name in enumerate(HOSTS, start=1))
        return _parse_crm_text(f"{nodes}property stonith-enabled=false\n{self.text}".encode(), "web.crm")

    def values(self, name: str) -> list[str]:
        return self.cib().xpath("//nvpair[@name=$name]/@value", name=name)


def imported(*texts: str, machine: Machine | None = None, unnamed: str = "") -> Imported:
    """Import one text for each host. The host `unnamed` is known only by a wrong guess."""
    reports: list[Report] = []
    hosts = [
        read_host(
            "guess" if name == unnamed else name,
            syntax.parse(text, f"{name}.conf", name, lambda *_: (), reports),
            "",
            reports,
            is_named=name != unnamed,
        )
        for name, text in zip(HOSTS, texts, strict=False)
    ]
    return Imported(plan_migration(hosts, machine or Machine(), "/usr/sbin/standfast-alert-mail", reports), reports)


def instance(*lines: str, name: str = "web", address: str = "192.0.2.100/24") -> str:
    addresses = f"virtual_ipaddress {{\n{address}\n}}" if address else ""
    return "\n".join((f"vrrp_instance {name} {{", "interface eth0", addresses, *lines, "}\n"))


def placed(cib: etree._Element, results: dict[str, dict[str, bool]], holder: str | None) -> str | None:
    """Return the host on which the scheduler puts `web`, given the results of each host's checks."""
    status = etree.SubElement(cib, "status") if cib.find("status") is None else cib.find("status")
    status.clear()
    cib.set("have-quorum", "1")
    for host, own in results.items():
        pairs = "".join(f'<nvpair id="{host}-{name}" name="{name}" value="{int(good)}"/>' for name, good in own.items())
        history = "".join(
            f'<lrm_resource id="{name}" class="ocf" provider="heartbeat" type="IPaddr2"><lrm_rsc_op id="{name}_last_0"'
            ' operation="start" call-id="1" rc-code="0" op-status="0" interval="0"/></lrm_resource>'
            for name in (cib.xpath("//primitive[@type='IPaddr2']/@id") if host == holder else ())
        )
        status.append(
            etree.fromstring(
                f'<node_state id="{HOSTS.index(host) + 1}" uname="{host}" in_ccm="true" crmd="online" join="member"'
                f' expected="member"><transient_attributes><instance_attributes id="{host}">{pairs}</instance_attributes>'
                f"</transient_attributes><lrm><lrm_resources>{history}</lrm_resources></lrm></node_state>"
            )
        )
    cluster = unpack(cib, now_s=1)
    compute_plan(cluster)
    address = next(rsc for rsc in cluster.iter_resources() if rsc.id == "web")
    assigned = (address.children[-1] if address.children else address).assigned
    return None if assigned is None else assigned.name
