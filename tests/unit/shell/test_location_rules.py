"""Each rule of a location constraint counts, as in Pacemaker 2.1. Pacemaker 3 makes a constraint of each when it upgrades."""

from __future__ import annotations

import pytest

from tests.unit.shell.test_shell_database import ONE, TWO, empty_cluster


@pytest.mark.parametrize(
    "rules",
    [
        f"rule 5: #uname eq {ONE} rule -inf: #uname eq {ONE}",
        f"rule 5: #uname eq {ONE} rule 3: #uname eq {TWO} rule 3: defined #uname and #uname ne {ONE}",
    ],
)
def test_later_rules_of_a_location_count_too(rules: str) -> None:
    shell, manager = empty_cluster()
    assert shell.run("configure", "primitive", "web", "ocf:heartbeat:Dummy", "meta", "resource-stickiness=0")[0]
    assert shell.run("configure", "location", "where", "web", *rules.split())[0]
    assert [each.nodes for each in manager.situation().resources] == [(TWO,)]
