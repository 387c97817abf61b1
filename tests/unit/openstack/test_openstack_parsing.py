"""Tests the parsing of external input: Neutron's JSON, the config drive, metadata, the cloud worker's replies and the CIB."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.base.byte_reader import Malformed
from standfast.openstack import neutron_api, openstack_effects, wanted_addresses
from standfast.openstack.neutron_api import ResponseVerdict, classify_response
from standfast.openstack.openstack_effects import HttpFault, HttpReply, HttpRequest, Service
from standfast.openstack.port_changes import parse_preexisting_port_ids, vip_port_description
from standfast.openstack.port_reconciler import BACKOFF_US_MAX, RETRY_AFTER_HEADER_US_MAX, BackOff, CallRateLimiter

JUNK = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=12), inner, max_size=4),
    max_leaves=12,
)
FIELDS = (
    "id",
    "network_id",
    "mac_address",
    "fixed_ips",
    "allowed_address_pairs",
    "device_id",
    "revision_number",
    "cidr",
    "allocation_pools",
)
PORT = {
    "id": "696797d9-d5ea-4c6d-8361-cf2ddcaad32d",
    "network_id": "n",
    "mac_address": "FA:16:3E:AB:A5:EE",
    "fixed_ips": [{"subnet_id": "s", "ip_address": "172.16.0.12"}],
    "allowed_address_pairs": [{"mac_address": "fa:16:3e:ab:a5:ee", "ip_address": "172.16.0.100"}, {"ip_address": "10.1.0.5/24"}],
    "revision_number": 5,
    "port_security_enabled": True,
    "binding:profile": {"anything": [1, 2]},
}


def test_neutron_port_json_is_parsed_with_its_pairs() -> None:
    port = neutron_api.parse_port(PORT)
    assert port.mac == "fa:16:3e:ab:a5:ee"
    assert port.has_address_pair_for("172.16.0.100")
    assert not port.has_address_pair_for("10.1.0.5"), "a wider network is not the address"
    assert port.allowed_cidrs_containing("10.1.0.7") == ("10.1.0.5/24",)
    assert port.updated_address_pairs(less=("172.16.0.100",), more=("fd00::1",)) == (
        neutron_api.AllowedAddressPair("10.1.0.5/24"),
        neutron_api.AllowedAddressPair("fd00::1"),
    )


@pytest.mark.parametrize(
    ("written", "canonical"),
    [("172.16.0.100/32", "172.16.0.100"), ("10.1.0.5/24", "10.1.0.0/24"), ("FD00:0::1", "fd00::1"), ("fd00::1/128", "fd00::1")],
)
def test_addresses_are_converted_to_canonical_form(written: str, canonical: str) -> None:
    assert neutron_api.canonical_address(written) == canonical


@pytest.mark.slow
@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.dictionaries(st.sampled_from(FIELDS), JUNK, max_size=6))
def test_random_port_json_parses_or_raises_malformed(junk: dict[str, Any]) -> None:
    for parse in (neutron_api.parse_port, neutron_api.parse_subnet):
        try:
            parse(junk)
        except Malformed:
            continue


@pytest.mark.slow
@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.dictionaries(st.sampled_from(("ports", "subnets", "servers", "port")), JUNK, max_size=3))
def test_random_list_json_parses_or_raises_malformed(junk: dict[str, Any]) -> None:
    for parse in (
        neutron_api.parse_ports,
        neutron_api.parse_subnets,
        neutron_api.parse_servers,
        neutron_api.parse_port_from_write_response,
    ):
        try:
            parse(junk)
        except Malformed:
            continue


# ---- identity -----------------------------------------------------------------------------------------------------------

UUID = "8357b9ec-9e30-4a25-86f7-b80233150b1d"
NETWORK_DATA = json.dumps(
    {
        "links": [
            {"id": "tap1", "vif_id": UUID, "type": "ovs", "ethernet_mac_address": "FA:16:3E:7D:F5:FE"},
            {"id": "bond0", "type": "bond", "ethernet_mac_address": "fa:16:3e:00:00:09"},
        ],
        "networks": [],
    }
).encode()


def test_network_metadata_maps_each_nic_to_its_neutron_port() -> None:
    cards = (("lo", "00:00:00:00:00:00"), ("eth0", "fa:16:3e:7d:f5:fe"), ("eth1", "fa:16:3e:00:00:01"))
    found = openstack_effects.host_identity_from_metadata(cards, json.dumps({"uuid": UUID}).encode(), NETWORK_DATA)
    assert found == openstack_effects.CloudIdentity(
        UUID, (openstack_effects.Nic("eth0", "fa:16:3e:7d:f5:fe", UUID), openstack_effects.Nic("eth1", "fa:16:3e:00:00:01"))
    )
    assert openstack_effects.parse_nics_attribute(openstack_effects.format_nics_attribute(found.nics)) == found.nics


def test_missing_metadata_yields_an_identity_without_server_or_port_ids() -> None:
    found = openstack_effects.host_identity_from_metadata((("eth0", "fa:16:3e:7d:f5:fe"),), b"", b"<html>404</html>")
    assert found == openstack_effects.CloudIdentity("", (openstack_effects.Nic("eth0", "fa:16:3e:7d:f5:fe"),))


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.binary(max_size=200) | JUNK.map(lambda value: json.dumps({"links": value, "uuid": value}).encode()))
def test_arbitrary_metadata_never_crashes_the_parser(data: bytes) -> None:
    openstack_effects.host_identity_from_metadata((("eth0", "fa:16:3e:7d:f5:fe"),), data, data)


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.text(max_size=200))
def test_node_attribute_with_the_nic_list_survives_a_round_trip(text: str) -> None:
    nics = openstack_effects.parse_nics_attribute(text)
    assert openstack_effects.parse_nics_attribute(openstack_effects.format_nics_attribute(nics)) == nics


# ---- the cloud worker's JSON lines --------------------------------------------------------------------------------------


def test_worker_request_is_one_json_line_without_credentials() -> None:
    request = HttpRequest(Service.NETWORK, "PUT", "/v2.0/ports/x", (("a", "b"),), {"port": {}}, 3)
    assert json.loads(openstack_effects.encode_worker_request(4, "lab", request, 1000)) == {
        "id": 4, "cloud": "lab", "service": "network", "method": "PUT", "path": "/v2.0/ports/x", "query": [["a", "b"]],
        "timeout_ms": 1000, "body": {"port": {}}, "revision": 3,
    }  # fmt: skip


def test_json_replies_of_the_cloud_worker_are_parsed() -> None:
    given = {"id": 1, "status": 429, "body": None, "fault": None, "detail": "", "retry_after_s": 7}
    assert openstack_effects.parse_worker_reply(given) == HttpReply(429, None, None, "", 7)
    assert openstack_effects.parse_worker_reply({"status": 0, "fault": "tls", "detail": "expired"}).fault is HttpFault.TLS
    assert openstack_effects.parse_worker_identity_reply({"server": UUID, "nics": [["eth0", "m", ""]]}).nics[0].name == "eth0"


# ---- classification of HTTP responses -----------------------------------------------------------------------------------

GET = neutron_api.list_ports_request("id", ["x"])
DELETE = HttpRequest(Service.NETWORK, "DELETE", "/v2.0/ports/x")


def neutron(status: int, kind: str) -> HttpReply:
    return HttpReply(status, {"NeutronError": {"type": kind, "message": "m", "detail": ""}})


@pytest.mark.parametrize(
    ("reply", "meant"),
    [
        (HttpReply(200, {"ports": []}), ResponseVerdict.DONE),
        (HttpReply(200, None, HttpFault.NOT_JSON), ResponseVerdict.UNKNOWN),
        (neutron(400, "AllowedAddressPairExhausted"), ResponseVerdict.FULL),
        (neutron(400, "DuplicateAddressPairInRequest"), ResponseVerdict.BAD),
        (HttpReply(401, {"error": {"message": "x"}}), ResponseVerdict.REFUSED),
        (HttpReply(fault=HttpFault.CREDENTIALS), ResponseVerdict.REFUSED),
        (neutron(403, "PolicyNotAuthorized"), ResponseVerdict.FORBIDDEN),
        (neutron(404, "PortNotFound"), ResponseVerdict.GONE),
        (neutron(409, "IpAddressAlreadyAllocated"), ResponseVerdict.TAKEN),
        (neutron(409, "MacAddressInUse"), ResponseVerdict.TAKEN),
        (neutron(409, "AddressPairAndPortSecurityRequired"), ResponseVerdict.NOT_NEEDED),
        (neutron(409, "OverQuota"), ResponseVerdict.QUOTA),
        (neutron(412, "RevisionNumberConstraintFailed"), ResponseVerdict.STALE),
        (HttpReply(429, retry_after_s=3), ResponseVerdict.BUSY),
        (HttpReply(413), ResponseVerdict.BUSY),
        (HttpReply(503, retry_after_s=3), ResponseVerdict.BUSY),
        (HttpReply(503), ResponseVerdict.UNKNOWN),
        (HttpReply(500), ResponseVerdict.UNKNOWN),
        (HttpReply(302), ResponseVerdict.UNKNOWN),
        (HttpReply(fault=HttpFault.TIMEOUT), ResponseVerdict.UNKNOWN),
        (HttpReply(), ResponseVerdict.UNKNOWN),
    ],
)
def test_http_responses_map_to_the_expected_result_categories(reply: HttpReply, meant: ResponseVerdict) -> None:
    assert classify_response(GET, reply) is meant


def test_http_401_from_an_openstack_service_counts_as_forbidden_not_as_bad_credentials() -> None:
    """keystonemiddleware answers 401 to a request outside the credential's access rules, as it does to an invalid token."""
    reply = HttpReply(401, {"error": {"message": "The request you have made requires authentication."}})
    assert classify_response(neutron_api.list_servers_request(["n1"]), reply) is ResponseVerdict.FORBIDDEN
    assert classify_response(DELETE, reply) is ResponseVerdict.FORBIDDEN
    assert (
        classify_response(neutron_api.list_servers_request(["n1"]), HttpReply(fault=HttpFault.CREDENTIALS))
        is ResponseVerdict.REFUSED
    )


def test_delete_response_without_a_body_counts_as_done() -> None:
    assert classify_response(DELETE, HttpReply(204)) is ResponseVerdict.DONE


@pytest.mark.slow
@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.integers(0, 999), st.dictionaries(st.text(max_size=10), JUNK, max_size=3))
def test_any_http_response_gets_a_result_category_and_a_bounded_detail_text(status: int, body: dict[str, Any]) -> None:
    assert classify_response(GET, HttpReply(status, body)) in ResponseVerdict
    assert len(neutron_api.error_text(HttpReply(status, body))) <= neutron_api.ERROR_DETAIL_CHARS_MAX


def test_server_names_are_escaped_in_the_regex_filter() -> None:
    assert neutron_api.list_servers_request(["a.b-1"]).query == (("name", r"^a\.b-1$"),)


# ---- back-off and rate limits -------------------------------------------------------------------------------------------


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.integers(min_value=0), st.lists(st.none() | st.integers(0, 10**6), min_size=1, max_size=60))
def test_retry_delays_are_bounded_and_reproducible(seed: int, failures: list[int | None]) -> None:
    one, two = BackOff(seed), BackOff(seed)
    for retry in failures:
        pause = one.next_delay_after_failure(retry)
        assert pause == two.next_delay_after_failure(retry)
        bound = BACKOFF_US_MAX if retry is None else RETRY_AFTER_HEADER_US_MAX
        assert 0 < pause <= bound * 5 // 4


def test_rate_limiter_allows_one_call_a_second_per_node() -> None:
    lanes = CallRateLimiter()
    lanes.record_call("a", 0)
    assert lanes.next_call_allowed_us("a") == 1_000_000
    with pytest.raises(AssertionError):
        lanes.record_call("a", 999_999)


def test_vip_port_description_stores_which_ports_already_had_the_address_pair() -> None:
    item = wanted_addresses.DesiredAddress("172.16.0.100", "ha-vip")
    ids = tuple(f"{n:08x}-aaaa" for n in range(3))
    assert parse_preexisting_port_ids(vip_port_description(item, ids)) == tuple(own[:8] for own in ids)
    assert parse_preexisting_port_ids(vip_port_description(item, ())) == ()
    assert len(vip_port_description(wanted_addresses.DesiredAddress("1.2.3.4", "x" * 300), ids * 20)) <= 255


# ---- the CIB ------------------------------------------------------------------------------------------------------------

CIB = """<cib><configuration>
  <crm_config><cluster_property_set id="cib-bootstrap-options">
    <nvpair id="1" name="openstack-cloud" value="lab"/><nvpair id="2" name="cluster-name" value="demo"/>
    <nvpair id="3" name="openstack-id" value="12ab34cd"/><nvpair id="4" name="openstack-allow" value="10.0.0.0/24 nonsense"/>
    <nvpair id="5" name="openstack-mode" value="{mode}"/>
  </cluster_property_set></crm_config>
  <nodes><node id="1" uname="a"><instance_attributes id="nodes-1">
      <nvpair id="n1" name="openstack-ports" value="eth0/fa:16:3e:7d:f5:fe/8357b9ec-9e30-4a25-86f7-b80233150b1d"/>
      <nvpair id="n2" name="openstack-server" value="uuid"/></instance_attributes></node>
    <node id="2" uname="b"/><node id="r" uname="remote-1" type="remote"/></nodes>
  <resources>
    <template id="t" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="ti">
      <nvpair id="ti1" name="nic" value="eth1"/></instance_attributes></template>
    <group id="g"><primitive id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="i1">
      <nvpair id="i11" name="ip" value="172.16.0.100"/></instance_attributes></primitive>
      <primitive id="d" class="ocf" provider="heartbeat" type="Dummy"/></group>
    <clone id="c"><primitive id="second" template="t"><instance_attributes id="i2">
      <nvpair id="i21" name="ip" value="FD00::0:1"/></instance_attributes></primitive></clone>
    <primitive id="third" class="ocf" provider="heartbeat" type="IPaddr2"/>
  </resources><constraints/></configuration>
  <status><node_state id="1" uname="a" in_ccm="true" crmd="online"><lrm id="1"><lrm_resources>
    <lrm_resource id="ha-vip"><lrm_rsc_op id="x" operation="start" call-id="7" rc-code="0"/>
      <lrm_rsc_op id="y" operation="monitor" interval="0" call-id="5" rc-code="7"/></lrm_resource>
    </lrm_resources></lrm></node_state>
  <node_state id="2" uname="b" in_ccm="true" crmd="online"><lrm id="2"><lrm_resources>
    <lrm_resource id="ha-vip"><lrm_rsc_op id="x" operation="start" call-id="7" rc-code="0"/>
      <lrm_rsc_op id="z" operation="stop" call-id="9" rc-code="0"/></lrm_resource></lrm_resources></lrm></node_state>
  </status></cib>"""


def test_desired_openstack_addresses_and_nodes_are_read_from_the_cib() -> None:
    found = wanted_addresses.read_desired_state(etree.fromstring(CIB.format(mode="pairs")))
    assert found is not None
    assert (found.cloud, found.cluster, found.mode) == ("lab", "demo-12ab34cd", wanted_addresses.AddressAllowMode.PAIRS)
    assert [node.name for node in found.nodes] == ["a", "b"]
    assert found.nodes[0].nics[0].port == UUID
    assert found.addresses == (
        wanted_addresses.DesiredAddress("172.16.0.100", "ha-vip", "", "a"),
        wanted_addresses.DesiredAddress("fd00::1", "second", "eth1", ""),
        wanted_addresses.DesiredAddress("10.0.0.0/24"),
    )
    assert [report.code for report in found.remarks] == ["openstack.no-address"] * 2


def test_unknown_openstack_mode_warns_and_falls_back_to_allowed_address_pairs() -> None:
    found = wanted_addresses.read_desired_state(etree.fromstring(CIB.format(mode="magic")))
    assert found is not None
    assert found.mode is wanted_addresses.AddressAllowMode.PAIRS
    assert "openstack.property" in [report.code for report in found.remarks]


def test_cib_without_the_openstack_cloud_property_requests_nothing_from_openstack() -> None:
    assert (
        wanted_addresses.read_desired_state(etree.fromstring("<cib><configuration><crm_config/></configuration></cib>")) is None
    )


@given(st.lists(st.text("ab1.-_ ]", min_size=1, max_size=6), min_size=1, max_size=5))
def test_name_filter_finds_every_server_without_the_bar_that_nova_escapes_on_mysql(names: list[str]) -> None:
    ((_, pattern),) = neutron_api.list_servers_request(names).query
    assert "|" not in pattern
    assert all(re.search(pattern, name) for name in names)
    assert not re.search(pattern, "a" * 7)
