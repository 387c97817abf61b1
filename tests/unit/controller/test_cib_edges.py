"""Cases in which Pacemaker's CIB manager once went wrong (tests/upstream_fixes/)."""

from __future__ import annotations

import pytest
from lxml import etree

from tests.support.cluster import SimulatedCluster
from tests.support.remote_host import RemoteHost
from tests.support.services import Services, crm_cluster, service

pytestmark = [pytest.mark.slow, pytest.mark.thorough]


def single_node() -> SimulatedCluster:
    return crm_cluster(service("db", on="n1"), nodes=1)


@pytest.mark.parametrize("command", ["--delete", "--delete-all --force"])
def test_deleting_by_the_xpath_of_an_attribute_keeps_its_element(command: str) -> None:
    cluster = single_node()
    cluster.shell.tool_answer(f"cibadmin {command} --xpath //rsc_location/@score")
    assert cluster.root.xpath("//rsc_location/@score") == ["100"]


def test_replace_does_not_take_the_old_value_of_an_increment_for_zero() -> None:
    cluster = single_node()
    xml = '<constraints><rsc_location id="db-home" rsc="db" node="n1" score="score++"/></constraints>'
    cluster.configure("n1", "constraints", xml, "replace")
    assert cluster.root.xpath("//rsc_location/@score") == ["100"]


def test_modify_adds_a_reference_beside_the_set_that_exists_and_only_once() -> None:
    cluster = crm_cluster("primitive a ocf:site:Service params x=1", "primitive b ocf:site:Service params y=1", nodes=1)
    xml = '<primitive id="b"><instance_attributes id-ref="a-instance_attributes"/></primitive>'
    for _ in range(2):
        assert cluster.configure("n1", "resources", xml)["ok"]
    sets = cluster.root.xpath("//primitive[@id='b']/instance_attributes")
    assert [dict(each.attrib) for each in sets] == [{"id": "b-instance_attributes"}, {"id-ref": "a-instance_attributes"}]


def test_first_of_two_values_of_a_property_applies() -> None:
    cluster = single_node()
    pairs = "".join(f'<nvpair id="v{n}" name="stop-all-resources" value="{value}"/>' for n, value in enumerate(("false", "true")))
    assert cluster.configure("n1", "crm_config", f'<cluster_property_set id="s">{pairs}</cluster_property_set>', "create")["ok"]
    cluster.run(1)
    assert cluster.part(Services).nodes_of("db") == "n1"


@pytest.mark.parametrize("scope", ["tags", "alerts"])
def test_tags_and_alerts_are_scopes(scope: str) -> None:
    cluster = crm_cluster(service("db"), "tag all db", "alert tell /bin/tell", nodes=1)
    code, printed = cluster.shell.tool_answer(f"cibadmin --query --scope {scope}")
    assert (code, etree.fromstring(printed).tag) == (0, scope)


def test_members_stay_in_the_node_list_if_the_configuration_is_replaced_without_them() -> None:
    cluster = crm_cluster(nodes=2)
    configuration = etree.fromstring(etree.tostring(cluster.root.find("configuration")))
    configuration.find("nodes").clear()
    assert cluster.configure("n1", "configuration", etree.tostring(configuration).decode(), "replace")["ok"]
    cluster.run(1)
    assert sorted(cluster.root.xpath("configuration/nodes/node/@uname")) == ["n1", "n2"]


def test_upgrade_of_the_schema_is_answered_on_any_node_even_if_it_is_needless() -> None:
    cluster = crm_cluster(nodes=2)
    assert [cluster.shell.tool_answer("cibadmin --upgrade --force", "n2")[0] for _ in range(2)] == [0, 0]


def test_change_names_its_client_and_node() -> None:
    cluster = crm_cluster(nodes=2)
    cluster.shell.tool("crm_attribute --name batch-limit --update 9", "n2")
    assert (cluster.root.get("update-client"), cluster.root.get("update-origin")) == ("crm_attribute", "n2")


@pytest.mark.parametrize("variable", ["CIB_file", "CIB_shadow", "CIB_port"])
def test_empty_variable_is_as_good_as_none(monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    cluster = single_node()
    monkeypatch.setenv(variable, "")
    assert 'id="db"' in cluster.shell.tool_answer("cibadmin --query")[1]


@pytest.mark.parametrize(("lifetime", "section"), [("forever", "configuration/nodes/node"), ("reboot", "status/node_state")])
def test_crm_attribute_sets_the_attribute_of_a_remote_node(lifetime: str, section: str) -> None:
    cluster = crm_cluster("primitive far ocf:pacemaker:remote params server=172.16.0.150", nodes=1, parts=[RemoteHost()])
    cluster.shell.tool(f"crm_attribute --node far --lifetime {lifetime} --name colour --update red")
    assert cluster.root.xpath(f"{section}[@id='far']//nvpair[@name='colour']/@value") == ["red"]
    assert cluster.root.xpath("configuration/nodes/node[@id='far']/@type") == ["remote"]


def test_upgrade_of_the_schema_is_on_the_disk() -> None:
    cluster = single_node()
    assert cluster.configure("n1", "", '<cib validate-with="pacemaker-3.0"/>')["ok"]
    cluster.shell.tool("cibadmin --upgrade --force")
    upgraded = cluster.root.get("validate-with")
    cluster.cut_power("n1")
    cluster.start_again("n1")
    assert cluster.host("n1").node.controller.cib.root.get("validate-with") == upgraded != "pacemaker-3.0"


def test_power_cut_leaves_all_or_none_of_the_operations_of_a_change_on_the_disk() -> None:
    cluster = single_node()
    before = len(cluster.host("n1").disk.durable)
    constraint = '<rsc_location id="new{}" rsc="db" node="n1" score="1"/>'
    assert cluster.configure_all("n1", *(("constraints", constraint.format(n), "create") for n in range(3)))["ok"]
    cluster.cut_power("n1")
    lost, found = cluster.host("n1"), set()
    for size in (*range(before, len(lost.disk.durable), 200), len(lost.disk.durable)):
        root = cluster.boot(lost.id, lost.disk.durable[:size]).node.controller.cib.root
        found.add(len(root.xpath("//rsc_location[starts-with(@id, 'new')]")))
    assert found == {0, 3}


@pytest.mark.parametrize("schema", ["pacemaker-3.9", "pacemaker-4.0"])
def test_node_joins_with_a_newer_cib_while_the_cluster_changes_its_own(schema: str) -> None:
    cluster = crm_cluster(service("db", on="n1"))
    cluster.install(1, 2)
    cluster.install(3)
    assert cluster.configure("n3", "", f'<cib validate-with="{schema}" admin_epoch="5"/>')["ok"]
    cluster.install(1, 2, 3, wait=False)
    change = {"kind": "create", "scope": "constraints", "xml": '<rsc_location id="late" rsc="db" node="n1" score="1"/>'}
    cluster.ask("n1", "cib.apply", wait=False, operations=[change])
    cluster.run(5)
    assert len({host.node.controller.cib.digest() for host in cluster.hosts.values()}) == 1
    assert (cluster.root.get("admin_epoch"), cluster.root.xpath("//rsc_location[@id='late']/@score")) == ("5", ["1"])
    assert all(cluster.node(name, "n1")["online"] for name in ("n2", "n3"))


def test_cleanup_succeeds_beside_the_status_of_a_node_that_has_left_the_configuration() -> None:
    cluster = single_node()
    count = '<nvpair id="gone-count" name="fail-count-db#start_0" value="1"/>'
    attributes = f'<transient_attributes id="9"><instance_attributes id="s9">{count}</instance_attributes></transient_attributes>'
    assert cluster.configure("n1", "status", f'<node_state id="9" uname="gone">{attributes}</node_state>', "create")["ok"]
    cluster.shell.tool("crm_resource --cleanup -r db")
    cluster.shell.tool("crm_resource --refresh -r db")
    cluster.run(1)
    assert cluster.part(Services).nodes_of("db") == "n1"
