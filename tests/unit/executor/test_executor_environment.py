"""Tests of the arguments and environment variables that an agent is started with, and of the requests that are refused."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.base.report import Refused
from standfast.executor.agent_environment import (
    ENVIRONMENT_BYTES_MAX,
    PARAMETER_VALUE_BYTES_MAX,
    PARAMETERS_MAX,
    ProcessInvocation,
    Settings,
    SystemdUnitInvocation,
    build_agent_invocation,
    package_hint,
)
from tests.unit.executor.executor_lab import DUMMY

HERE = Settings("n1")


def asked(
    agent: Agent = DUMMY,
    action: str = "monitor",
    parameters: tuple[tuple[str, str], ...] = (),
    meta: tuple[tuple[str, str], ...] = (),
    interval_ms: int = 0,
    resource: str = "d",
) -> OperationRequest:
    return OperationRequest(resource, agent, action, interval_ms, 20_000, parameters, meta, "")


def process(request: OperationRequest, settings: Settings = HERE) -> ProcessInvocation:
    made = build_agent_invocation(request, settings)
    assert isinstance(made, ProcessInvocation)
    return made


def test_ocf_agent_gets_exactly_the_expected_environment() -> None:
    meta = (("interval", "10000"), ("name", "monitor"), ("on_node", "n1"), ("timeout", "20000"))
    made = process(asked(parameters=(("ip", "172.16.0.100"), ("OCF_CHECK_LEVEL", "10")), meta=meta, interval_ms=10_000))
    assert made.argv == ("/usr/lib/ocf/resource.d/heartbeat/Dummy", "monitor")
    assert dict(made.environment) == {
        "HA_LOGFACILITY": "daemon",
        "HA_SBIN_DIR": "/usr/sbin",
        "HA_cluster_type": "corosync",
        "HA_debug": "0",
        "HA_logfacility": "daemon",
        "LC_ALL": "C",
        "OCF_CHECK_LEVEL": "10",
        "OCF_EXIT_REASON_PREFIX": "ocf-exit-reason:",
        "OCF_OUTPUT_FORMAT": "text",
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESKEY_CRM_meta_interval": "10000",
        "OCF_RESKEY_CRM_meta_name": "monitor",
        "OCF_RESKEY_CRM_meta_on_node": "n1",
        "OCF_RESKEY_CRM_meta_timeout": "20000",
        "OCF_RESKEY_crm_feature_set": "3.16.1",
        "OCF_RESKEY_ip": "172.16.0.100",
        "OCF_RESOURCE_INSTANCE": "d",
        "OCF_RESOURCE_PROVIDER": "heartbeat",
        "OCF_RESOURCE_TYPE": "Dummy",
        "OCF_ROOT": "/usr/lib/ocf",
        "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        "PCMK_cluster_type": "corosync",
        "PCMK_debug": "0",
        "PCMK_logfacility": "daemon",
    }
    assert list(made.environment) == sorted(made.environment)


def test_probe_operation_passes_no_monitor_interval_to_the_agent() -> None:
    assert "OCF_RESKEY_CRM_meta_interval" not in dict(process(asked()).environment)


def test_executor_settings_are_passed_in_the_agents_environment() -> None:
    settings = Settings("n1", rsctmp="/tmp/r", log_file="/var/log/c.log", debug=True, extra=(("STANDFAST_RUN_DIR", "/run/x"),))
    values = dict(process(asked(), settings).environment)
    shown = [values[name] for name in ("HA_RSCTMP", "HA_LOGFILE", "HA_DEBUGLOG", "HA_debug", "STANDFAST_RUN_DIR")]
    assert shown == ["/tmp/r", "/var/log/c.log", "/var/log/c.log", "1", "/run/x"]


@pytest.mark.parametrize(
    ("agent", "action", "made"),
    [
        (Agent(AgentClass.LSB, "", "nginx"), "monitor", ("/etc/init.d/nginx", "status")),
        (Agent(AgentClass.LSB, "", "nginx"), "start", ("/etc/init.d/nginx", "start")),
        (Agent(AgentClass.SERVICE, "", "nginx"), "monitor", ("/etc/init.d/nginx", "status")),
        (Agent(AgentClass.SYSTEMD, "", "nginx"), "monitor", SystemdUnitInvocation("nginx.service", "status")),
        (Agent(AgentClass.SYSTEMD, "", "a@b\\x2dc.timer"), "stop", SystemdUnitInvocation("a@b\\x2dc.timer", "stop")),
        (Agent(AgentClass.SYSTEMD, "", "data.mount"), "start", SystemdUnitInvocation("data.mount", "start")),
    ],
)
def test_non_ocf_agent_is_run_as_its_script_or_systemd_unit(
    agent: Agent, action: str, made: tuple[str, ...] | SystemdUnitInvocation
) -> None:
    found = build_agent_invocation(asked(agent, action), HERE)
    assert (found.argv if isinstance(found, ProcessInvocation) else found) == made


def test_init_scripts_get_no_parameters() -> None:
    values = dict(process(asked(Agent(AgentClass.LSB, "", "x"), parameters=(("a", "b"),))).environment)
    assert not any(name.startswith("OCF_") for name in values)


BAD = ["", "..", "../x", "a/b", "a b", "a\nb", "-rf", ".hidden", "a;b", "$(x)", "a\0b", "é", "x" * 200]


@pytest.mark.parametrize("name", BAD)
@pytest.mark.parametrize("part", ["provider", "type", "lsb", "systemd", "action"])
def test_invalid_agent_name_is_refused_and_quoted_in_the_error(part: str, name: str) -> None:
    if (part, name) == ("type", "a/b"):
        name = "a/../b"
    if part in ("lsb",) and name == "x" * 200:
        name *= 2
    if part == "systemd" and name == "x" * 200:
        name *= 2
    request = {
        "provider": asked(Agent(AgentClass.OCF, name, "Dummy")),
        "type": asked(Agent(AgentClass.OCF, "heartbeat", name)),
        "lsb": asked(Agent(AgentClass.LSB, "", name)),
        "systemd": asked(Agent(AgentClass.SYSTEMD, "", name)),
        "action": asked(action=name),
    }[part]
    with pytest.raises(Refused) as refused:
        build_agent_invocation(request, HERE)
    assert refused.value.reports[0].code == "executor.name"
    assert repr(name[:80]) in refused.value.reports[0].what


@pytest.mark.parametrize("name", ["", "a=b", "a\nb", "a\0b", "x" * 300])
def test_name_that_no_environment_variable_can_have_is_refused(name: str) -> None:
    for request in (asked(parameters=((name, "v"),)), asked(meta=((name, "v"),))):
        with pytest.raises(Refused) as refused:
            build_agent_invocation(request, HERE)
        assert repr(name[:80]) in refused.value.reports[0].what


@pytest.mark.parametrize("name", ["2nd", "owner team", "a/b", "é"])
def test_unusual_parameter_name_reaches_the_agent_as_in_pacemaker(name: str) -> None:
    assert dict(process(asked(parameters=((name, "v"),))).environment)[f"OCF_RESKEY_{name}"] == "v"


@pytest.mark.parametrize("name", ["", "a/b", "a b", "../x", "-x"])
def test_invalid_resource_name_is_refused(name: str) -> None:
    with pytest.raises(Refused):
        build_agent_invocation(asked(resource=name), HERE)
    assert process(asked(resource="web:0"))


@pytest.mark.parametrize(
    "parameters",
    [
        (("a", "x\0y"),),
        (("a", "x" * (PARAMETER_VALUE_BYTES_MAX + 1)),),
        (("a", "\ud800"),),
        tuple((f"p{i}", "") for i in range(PARAMETERS_MAX + 1)),
        tuple((f"p{i}", "x" * PARAMETER_VALUE_BYTES_MAX) for i in range(ENVIRONMENT_BYTES_MAX // PARAMETER_VALUE_BYTES_MAX + 1)),
    ],
)
def test_parameter_that_cannot_be_put_in_the_environment_is_refused(parameters: tuple[tuple[str, str], ...]) -> None:
    with pytest.raises(Refused) as refused:
        build_agent_invocation(asked(parameters=parameters), HERE)
    assert refused.value.reports[0].code == "executor.parameter"


def test_parameter_cannot_override_a_system_environment_variable() -> None:
    values = dict(process(asked(parameters=(("LD_PRELOAD", "/x"), ("PATH", "/x")))).environment)
    assert "LD_PRELOAD" not in values
    assert values["PATH"] != "/x"


def test_fence_agent_input_excludes_the_clusters_own_parameters() -> None:
    device = Agent(AgentClass.STONITH, "", "fence_x")
    made = process(asked(device, parameters=(("ip", "bmc"), ("pcmk_host_list", "n1"), ("priority", "1"), ("action", "off"))))
    assert made.argv == ("/usr/sbin/fence_x",)
    assert made.stdin == b"action=monitor\nip=bmc\n"


@pytest.mark.parametrize(("kind", "value"), [("sh", "x"), ("fence_../../bin/sh", "x"), ("fence_x", "1\naction=off")])
def test_fence_agent_with_an_invalid_name_or_value_is_refused(kind: str, value: str) -> None:
    with pytest.raises(Refused):
        build_agent_invocation(asked(Agent(AgentClass.STONITH, "", kind), parameters=(("ip", value),)), HERE)


def test_hint_for_a_missing_agent_names_a_package_to_install() -> None:
    assert "resource-agents" in package_hint(DUMMY)
    assert "package" in package_hint(Agent(AgentClass.SYSTEMD, "", "x"))


@given(st.text(max_size=20), st.text(max_size=20), st.text(max_size=20), st.text(max_size=20), st.sampled_from(list(AgentClass)))
def test_any_agent_name_but_a_full_path_resolves_inside_the_agent_directories_or_is_refused(
    provider: str, kind: str, name: str, value: str, standard: AgentClass
) -> None:
    try:
        made = build_agent_invocation(asked(Agent(standard, provider, kind), parameters=((name, value),)), HERE)
    except Refused:
        return
    if standard in (AgentClass.LSB, AgentClass.SERVICE) and kind.startswith("/"):
        assert isinstance(made, ProcessInvocation)
        assert made.argv[0] == kind
    elif isinstance(made, ProcessInvocation):
        assert made.argv[0] in (f"/etc/init.d/{kind}", f"/usr/lib/ocf/resource.d/{provider}/{kind}")
        assert ".." not in made.argv[0].split("/")
        assert "/" not in (provider if standard is AgentClass.OCF else kind)
        for variable, text in made.environment:
            assert "\0" not in variable + text
            assert "=" not in variable
    else:
        assert "/" not in made.name
