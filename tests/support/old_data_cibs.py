"""CIBs of the node b, which has quorum while its peer a is offline."""

from __future__ import annotations

from collections.abc import Mapping

from lxml import etree

from standfast.cib.data_copies import DataCopies

ADDRESS = '<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2"/>'
SERVICE = '<primitive id="app" class="ocf" provider="heartbeat" type="Dummy">{}</primitive>'
DATABASE = (
    '<clone id="db-clone"><meta_attributes id="c"><nvpair id="c-1" name="promotable" value="true"/></meta_attributes>{}'
    '<primitive id="db" class="ocf" provider="heartbeat" type="Stateful"/></clone>'
)
WITH_PRIMARY = '<rsc_colocation id="with-primary" rsc="ip" with-rsc="db-clone" with-rsc-role="Promoted" score="INFINITY"/>'
_AGENTS = {"db": "Stateful", "app": "Dummy"}


def meta(name: str, value: str) -> str:
    return f'<meta_attributes id="m"><nvpair id="m-1" name="{name}" value="{value}"/></meta_attributes>'


def cib_of_b(
    resources: str,
    *,
    lone_boot: str = "serve",
    constraints: str = "",
    copies: DataCopies | None = None,
    results: Mapping[str, str] | None = None,
) -> etree._Element:
    """Return the CIB. `results` has the last successful operation of each resource on b."""
    history = "".join(_history(name, operation) for name, operation in (results or {}).items())
    return etree.fromstring(f"""<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="4" num_updates="0" have-quorum="1"
    dc-uuid="2"><configuration><crm_config><cluster_property_set id="o"><nvpair id="o-1" name="lone-boot" value="{lone_boot}"/>
    <nvpair id="o-2" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
    <resources>{resources}</resources><constraints>{constraints}</constraints></configuration>
    <status><node_state id="2" uname="b" in_ccm="true" crmd="online" join="member" expected="member"><transient_attributes id="2">
    <instance_attributes id="s"><nvpair id="s-1" name="master-db" value="100"/></instance_attributes></transient_attributes>
    <lrm id="2"><lrm_resources>{history}</lrm_resources></lrm></node_state>{copies.xml() if copies else ""}</status></cib>""")


def _history(name: str, operation: str) -> str:
    key = f"1:1:0:{'0' * 36}"
    return f"""<lrm_resource id="{name}" class="ocf" provider="heartbeat" type="{_AGENTS[name]}">
    <lrm_rsc_op id="{name}_last_0" operation="{operation}" operation_key="{name}_{operation}_0" call-id="1" rc-code="0"
    op-status="0" interval="0" transition-key="{key}" transition-magic="0:0;{key}" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
    </lrm_resource>"""
