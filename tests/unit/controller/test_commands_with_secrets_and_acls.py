"""Runs the everyday commands on real managers once with a secret, and once as a user from whom a resource is hidden."""

from __future__ import annotations

import shlex
from contextlib import AbstractContextManager
from typing import Any
from unittest import mock

import pytest

from standfast.shell import health_checks, why_and_what_if
from standfast.shell.hosts import node_services
from tests.support.cluster import SimulatedCluster
from tests.support.small_site import small_site

pytestmark = pytest.mark.thorough

COMMANDS = """
status
status full
doctor
cluster health
verify
configure show
configure verify
resource status
resource why shop
resource constraints shop
resource locate shop
resource failcount shop show n1
what-if node n1 down
what-if all
resource stop shop
resource start shop
resource move g-shop n2
resource clear g-shop
resource ban mail n1
resource clear mail
resource cleanup shop
resource param shop set state /run/shop
resource param shop delete state
resource meta shop set priority 2
resource unmanage shop
resource manage shop
maintenance on shop
maintenance off shop
node standby n2
node online n2
configure property no-quorum-policy=freeze
configure primitive new ocf:heartbeat:Dummy meta target-role=Stopped
configure colocation new-with-mail inf: new mail
configure set shop.monitor.timeout 25s
configure rename new newer
configure delete newer
configure delete mail-start
""".strip().splitlines()

RULES = """
primitive vault ocf:heartbeat:Dummy params fake=MARK op monitor interval=10s
colocation follower inf: vault mail
role operator write xpath:/cib deny ref:vault
acl_target oper operator
property enable-acl=true
"""


def as_operator(site: SimulatedCluster) -> AbstractContextManager[object]:
    """Send the requests inside this context as the user `oper`, even if the shell names another one."""
    ask = site.ask

    def ask_as_operator(name: str, /, verb: str, **arguments: Any) -> dict[str, Any]:
        return ask(name, verb, **arguments | {"user": "oper", "as_user": True})

    return mock.patch.object(site, "ask", ask_as_operator)


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (why_and_what_if, health_checks, node_services):
        monkeypatch.setattr(module, "engine_status", dict)


def failures(site: SimulatedCluster) -> dict[str, str]:
    found = {}
    for command in COMMANDS:
        is_good, _, said = site.shell.crm("n1", *shlex.split(command))
        if not is_good or "MARK" in said or "ERROR" in said:
            found[command] = said
        site.run(1)
    return found


def test_commands_work_with_a_secret_and_leave_it_in_place() -> None:
    site = small_site()
    site.shell.type("crm resource param shop set fake lrm://")
    found = failures(site)  # The rig's hosts store no secrets, which the two checks rightly report.
    assert {command: "the secret fake of shop is missing" in said for command, said in found.items()} == {
        "doctor": True,
        "cluster health": True,
    }
    assert site.shell.crm("n2", "resource", "param", "shop", "show", "fake")[2] == "lrm://\n"


def test_commands_work_for_a_restricted_user_and_leave_the_hidden_resource_alone() -> None:
    site = small_site()
    site.shell.define(RULES)
    before = site.shell.crm("n1", "configure", "show", "vault", "follower")
    with as_operator(site):
        assert failures(site) == {}
    assert site.shell.crm("n1", "configure", "show", "vault", "follower") == before


def test_preview_is_checked_and_planned_on_the_whole_cib_and_changes_nothing() -> None:
    site = small_site()
    site.shell.define(RULES)
    version = site.ask("n1", "status")["version"]

    def preview_stop(resource: str) -> dict[str, Any]:
        xml = '<meta_attributes id="off"><nvpair id="off-role" name="target-role" value="Stopped"/></meta_attributes>'
        return site.ask(
            "n1", "cib.preview", operations=[{"kind": "create", "xpath": f"//primitive[@id='{resource}']", "xml": xml}]
        )

    with as_operator(site):
        answer = preview_stop("mail")
        assert answer["changes"] == [{"verb": "Stop", "subject": "mail", "places": {"node": "n1"}, "blocked": False}]
        assert answer["hidden"] == 1
        assert preview_stop("vault")["exit_code"] == 4
        assert site.ask("n1", "status")["version"] == version


def test_hidden_parameter_is_not_taken_for_a_pending_restart() -> None:
    site = small_site()
    site.shell.define(RULES.replace("deny ref:vault", """deny xpath:"//nvpair[@name='fake']\""""))
    with as_operator(site):
        said = site.shell.crm("n1", "resource", "why", "vault")[2]
    assert said.startswith("vault runs on")
    assert "about to" not in said
