"""Which clusters are told that both sides of a split would serve."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.crm_language.split_brain import OBEY_VOTE_COMMAND, split_brain_warning

PRIMITIVE = '<primitive id="db" class="ocf" provider="heartbeat" type="pgsql"/>'
ADDRESS = '<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2"/>'


def clone(primaries: int = 1, **settings: str) -> str:
    meta = f'<nvpair id="p" name="promotable" value="true"/><nvpair id="n" name="promoted-max" value="{primaries}"/>'
    meta += "".join(f'<nvpair id="{name}" name="{name.replace("_", "-")}" value="{value}"/>' for name, value in settings.items())
    return f'<clone id="db-clone"><meta_attributes id="m">{meta}</meta_attributes>{PRIMITIVE}</clone>'


def cib(nodes: int, policy: str, resources: str = "", fencing: str = "false") -> etree._Element:
    options = (
        f'<nvpair id="a" name="stonith-enabled" value="{fencing}"/><nvpair id="b" name="no-quorum-policy" value="{policy}"/>'
    )
    members = "".join(f'<node id="{number}" uname="n{number}"/>' for number in range(1, nodes + 1))
    text = f'<crm_config><cluster_property_set id="o">{options}</cluster_property_set></crm_config><nodes>{members}</nodes>'
    return etree.fromstring(f"<cib><configuration>{text}<resources>{resources}</resources></configuration></cib>")


@pytest.mark.parametrize(("nodes", "policy", "is_told"), [(2, "ignore", True), (2, "stop", False), (1, "ignore", False)])
def test_two_nodes_that_ignore_quorum_get_a_split_brain_warning_even_without_the_two_node_option(
    nodes: int, policy: str, is_told: bool
) -> None:
    risk = split_brain_warning(cib(nodes, policy), is_two_node=False)
    assert (risk is not None and "no-quorum-policy=stop" in risk.remedy) == is_told


@pytest.mark.parametrize(("choice", "is_manual"), [("prevent", True), ("lose-writes", False)])
def test_plain_pair_with_a_database_is_told_that_failover_is_by_hand(choice: str, *, is_manual: bool) -> None:
    risk = split_brain_warning(cib(2, "stop", clone(old_data="wait", split_brain=choice)), is_two_node=True)
    assert (risk.what.startswith("failover of db is by hand"), "crm cluster invite --witness" in risk.remedy) == (is_manual, True)


def test_pair_that_ignores_its_third_vote_is_not_told_to_add_one() -> None:
    risk = split_brain_warning(cib(2, "ignore", ADDRESS), is_two_node=False, has_third_vote=True)
    assert risk.remedy == OBEY_VOTE_COMMAND


@pytest.mark.parametrize("nodes", [2, 3, 5])
@pytest.mark.parametrize("policy", ["ignore", "freeze"])
def test_policy_that_lets_a_primary_outlast_a_lost_vote_is_named(nodes: int, policy: str) -> None:
    risk = split_brain_warning(cib(nodes, policy, clone()), is_two_node=False, has_third_vote=True)
    assert ("two primaries of db" in risk.what, risk.why.endswith(policy), risk.remedy) == (True, True, OBEY_VOTE_COMMAND)


@pytest.mark.parametrize(
    "root",
    [
        pytest.param(cib(3, "stop", clone()), id="the loser stops"),
        pytest.param(cib(3, "demote", clone()), id="the loser demotes"),
        pytest.param(cib(3, "freeze", clone(), fencing="true"), id="the loser is fenced"),
        pytest.param(cib(3, "ignore", clone(old_data="wait")), id="a guarded primary obeys the vote anyway"),
        pytest.param(cib(3, "ignore", ADDRESS), id="as imported from keepalived"),
        pytest.param(cib(3, "ignore", clone(primaries=3)), id="Galera has a vote of its own"),
    ],
)
def test_cluster_without_the_risk_of_two_primaries_is_not_warned(root: etree._Element) -> None:
    assert split_brain_warning(root, is_two_node=False, has_third_vote=True) is None
