"""No request from any user may crash the manager. test_live_local_api.py checks the same with the real daemons."""

from __future__ import annotations

import random

import pytest

from standfast.api import permissions
from standfast.api.request_fields import FIELDS
from standfast.controller.requests.api_verbs import VERBS
from tests.odd_requests import odd_requests
from tests.repeats import long_repeats
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import DUMMY, options

RULES = """
<acls>
  <acl_role id="reading"><acl_permission id="r1" kind="read" xpath="/cib"/></acl_role>
  <acl_role id="part"><acl_permission id="p1" kind="write" xpath="//primitive | //lrm"/></acl_role>
  <acl_role id="writing"><acl_permission id="w1" kind="write" xpath="/cib"/></acl_role>
  <acl_target id="reader"><role id="reading"/></acl_target>
  <acl_target id="owner"><role id="part"/></acl_target>
  <acl_target id="writer"><role id="writing"/></acl_target>
</acls>
"""
HACLIENT = 990
USERS = {"root": 0, "writer": HACLIENT, "owner": HACLIENT, "reader": HACLIENT, "stranger": HACLIENT, "outsider": 1000}


def cluster() -> SimulatedCluster:
    rig = simulated_cluster(nodes=1)
    rig.configure("n1", "resources", DUMMY, "create")
    assert rig.configure("n1", "acls", RULES)["ok"]
    rig.configure("n1", "crm_config", options(enable_acl="true", stonith_enabled="false"))
    return rig


def send_odd_requests(user: str, seed: int, count: int) -> None:
    """Send odd requests for each verb. An exception in the manager, which would end its process, fails the test."""
    chance = random.Random(f"{user} {seed}")
    rig = cluster()
    for verb in sorted(VERBS.keys() - {"node.shutdown"}):
        for request in odd_requests(chance, verb, count * (1 + len(FIELDS[verb]))):
            print(repr(request)[:1500])
            rig.ask("n1", uid=USERS[user], by=(user,), **request)
    assert rig.host("n1").stopped is None
    assert rig.ask("n1", "cib.query")["ok"]


@pytest.mark.slow
@pytest.mark.parametrize("user", USERS)
def test_manager_survives_requests_with_unusual_field_values(user: str) -> None:
    send_odd_requests(user, seed=0, count=2)


@pytest.mark.slow
@pytest.mark.parametrize("user", long_repeats(["root", "writer", "owner"], kept=1))
def test_manager_survives_many_requests_with_unusual_field_values(user: str) -> None:
    send_odd_requests(user, seed=1, count=25)


def test_resource_name_with_a_colour_code_is_refused() -> None:
    answer = cluster().ask("n1", "resource.cleanup", uid=HACLIENT, by=("reader",), resource="dummy\x1b[0m")
    assert (answer["exit_code"], answer["reports"][0]["code"]) == (64, "api.usage")


@pytest.mark.parametrize("scope", ["a:b", "[", "/", "'"])
def test_cib_change_is_refused_if_its_section_name_contains_xpath_syntax(scope: str) -> None:
    operation = {"kind": "modify", "scope": scope, "xml": "<cib><configuration/></cib>"}
    assert not cluster().ask("n1", "cib.apply", operations=[operation])["ok"]


def test_every_api_request_of_the_manager_declares_its_fields() -> None:
    assert permissions.VERBS.keys() == {verb for verb in FIELDS if not verb.startswith("engine.")}
