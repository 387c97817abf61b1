"""Tests for parsing fencing device parameters and agent output, including injection attempts."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration
from standfast.base.report import Refused
from standfast.fencing import device_actions, fencing_delay, fencing_devices, fencing_topology
from standfast.fencing.fencing_effects import FencingJob


@pytest.mark.parametrize(
    ("text", "ms"), [("60", 60_000), ("5s", 5_000), ("1min", 60_000), ("PT1M", 60_000), ("soon", 7), ("", 7), ("-1", 7)]
)
def test_fence_device_duration_parameter_is_parsed_or_falls_back_to_the_default(text: str, ms: int) -> None:
    assert fencing_devices.action_timeout_ms((("pcmk_off_timeout", text),), "off", 7) == ms


def test_host_list_and_host_map_accept_all_separators_and_escapes() -> None:
    assert fencing_devices.parse_host_list("n1, n2;n3\nn4") == ("n1", "n2", "n3", "n4")
    assert fencing_devices.parse_host_map("n1:1;n2=2,3 n3:a:b") == {"n1": "1", "n2": "2,3", "n3": "a:b"}
    assert fencing_devices.parse_host_map(r"n1:plug\;1;n2:x") == {"n1": "plug;1", "n2": "x"}


def test_fencing_delay_lies_between_delay_base_and_delay_max() -> None:
    assert fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", "5s"),), "n1", 99) == 5_000
    assert fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", "n1:5s;n2:1s"),), "n2", 0) == 1_000
    assert fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", "n1:5s"),), "n3", 0) == 0
    both = (("pcmk_delay_base", "1s"), ("pcmk_delay_max", "3s"))
    assert {fencing_delay.random_fencing_delay_ms(both, "n1", chance) for chance in range(0, 5_000, 7)} <= set(
        range(1_000, 3_001)
    )


def device(name: str, **parameters: str) -> FenceDevice:
    return FenceDevice(name, "fence_x", tuple(sorted(parameters.items())), ("n2",))


def names(configuration: FencingConfiguration, target: str, action: str = "reboot") -> list[list[tuple[str, str]]]:
    return [[(d.id, a) for d, a in chain] for chain in fencing_topology.fencing_alternatives(configuration, target, action)]


def test_devices_are_ordered_by_priority_and_then_those_with_a_host_list_come_first() -> None:
    asked, sure = device("asked"), device("sure", pcmk_host_list="n1")
    first, other = device("first", pcmk_host_map="n1:7", priority="5"), device("other", pcmk_host_list="n9")
    configuration = FencingConfiguration((asked, sure, first, other))
    assert names(configuration, "n1") == [[("first", "reboot")], [("sure", "reboot")], [("asked", "reboot")]]
    assert fencing_devices.can_fence(device("any", pcmk_host_check="none", pcmk_host_list="n9"), "n1") is True


def test_host_names_are_matched_case_insensitively() -> None:
    """Pacemaker does the same in fenced_commands.c: pcmk__str_casei for targets, and a pcmk__strikey_table for aliases."""
    listed, mapped = device("listed", pcmk_host_list="Node-1.Example.com"), device("mapped", pcmk_host_map="NODE-1.example.com:7")
    assert names(FencingConfiguration((listed, mapped)), "node-1.example.com") == [[("listed", "reboot")], [("mapped", "reboot")]]
    order = FencingJob("1", "d", "fence_x", (("pcmk_host_map", "NODE-1:7"),), "node-1", "off", 1_000, 0)
    assert device_actions.target_port_name(order) == "7"
    assert fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", "NODE-1:5s"),), "node-1", 0) == 5_000


def test_fencing_levels_match_by_name_then_pattern_then_attribute() -> None:
    two = (device("a"), device("b"))
    by_name = FenceLevel(2, "target", "n1", "", ("b",))
    by_pattern = FenceLevel(1, "target-pattern", "^n[0-9]$", "", ("a",))
    by_attribute = FenceLevel(1, "target-attribute", "rack", "7", ("a", "b"))
    broken = FenceLevel(1, "target-pattern", "(", "", ("a",))
    configuration = FencingConfiguration(two, (by_name, by_pattern, by_attribute, broken), (("x", (("rack", "7"),)),))
    assert names(configuration, "n1") == [[("b", "reboot")]]
    assert names(configuration, "n2") == [[("a", "reboot")]]
    assert names(configuration, "x") == [[("a", "off"), ("b", "off"), ("a", "on"), ("b", "on")]]
    assert names(configuration, "x", "off") == [[("a", "off"), ("b", "off")]]
    assert names(FencingConfiguration(two, (FenceLevel(1, "target", "n1", "", ("a", "gone")),)), "n1") == []


def job(**parameters: str) -> FencingJob:
    return FencingJob("1", "d", "fence_x", tuple(parameters.items()), "n1", "off", 1_000, 0)


def test_fence_agent_input_has_action_target_and_device_parameters() -> None:
    made = device_actions.agent_stdin_for_target(job(ip="bmc", pcmk_host_map="n1:7", priority="1", action="on"), "off", "plug")
    assert made == b"action=off\nnodename=n1\nplug=7\nip=bmc\n"
    assert b"plug=fixed\n" in device_actions.agent_stdin_for_target(job(plug="fixed"), "off", "plug")
    assert device_actions.agent_stdin_for_target(job(plug="dynamic"), "off", "plug") == b"action=off\nnodename=n1\nplug=n1\n"
    assert b"uuid=n1\n" in device_actions.agent_stdin_for_target(job(pcmk_host_argument="uuid"), "off", "plug")
    assert device_actions.agent_stdin_for_target(job(pcmk_host_argument="none"), "off", "plug") == b"action=off\nnodename=n1\n"
    assert device_actions.agent_stdin_for_target(job(pcmk_off_action="cut"), "off", "") == b"action=cut\nnodename=n1\n"


@given(st.dictionaries(st.text(max_size=12), st.text(max_size=20), max_size=4), st.text(max_size=12))
def test_parameters_cannot_inject_lines_into_fence_agent_input(parameters: dict[str, str], target: str) -> None:
    one = FencingJob("1", "d", "fence_x", tuple(parameters.items()), target, "off", 1_000, 0)
    try:
        made = device_actions.agent_stdin_for_target(one, "off", "plug").decode()
    except (Refused, UnicodeEncodeError):
        return
    lines = made.rstrip("\n").split("\n")
    assert lines[0].startswith("action=")
    assert sum(line.startswith("action=") for line in lines) == 1
    assert len(lines) <= 3 + len(parameters)


@given(st.text(max_size=60))
def test_device_parameter_parsers_never_raise_on_arbitrary_text(text: str) -> None:
    fencing_devices.action_timeout_ms((("pcmk_off_timeout", text),), "off", 1)
    fencing_devices.parse_host_list(text)
    fencing_devices.parse_host_map(text)
    fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", text), ("pcmk_delay_max", text)), text, 3)
    assert fencing_devices.action_attempts_max((("pcmk_off_retries", text),), "off") >= 1
    assert fencing_devices.concurrent_action_limit((("pcmk_action_limit", text),)) >= 1


@given(st.binary(max_size=200))
def test_metadata_parser_never_raises_on_arbitrary_bytes(data: bytes) -> None:
    device_actions.parse_capabilities(data)


def test_fence_agent_metadata_is_parsed_without_expanding_xml_entities() -> None:
    parameters, actions = b'<parameters><parameter name="port"/></parameters>', b'<actions><action name="off"/></actions>'
    xml = b"<resource-agent>" + parameters + actions + b"</resource-agent>"
    assert device_actions.parse_capabilities(xml) == device_actions.AgentCapabilities(frozenset({"off"}), "port")
    bomb = b'<!DOCTYPE a [<!ENTITY x SYSTEM "file:///etc/passwd">]><resource-agent>&x;</resource-agent>'
    assert device_actions.parse_capabilities(bomb) is None


@pytest.mark.parametrize("name", ["sh", "../../bin/sh", "fence_x/../sh", "fence_", "", "fence_\n"])
def test_invalid_fence_agent_name_is_refused(name: str) -> None:
    if name == "fence_":
        assert device_actions.fence_agent_path(name) == "/usr/sbin/fence_"
        return
    with pytest.raises(Refused):
        device_actions.fence_agent_path(name)


@pytest.mark.parametrize(("text", "hosts"), [("n1,\nn2,\n", ("n1", "n2")), (";n1", ("n1",)), (" , ", ()), ("", ())])
def test_separators_at_the_ends_of_a_host_list_name_no_host(text: str, hosts: tuple[str, ...]) -> None:
    assert fencing_devices.parse_host_list(text) == hosts
