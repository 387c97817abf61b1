"""Tests that doctor does not judge a failover IP on a node whose readiness tests have never run."""

from __future__ import annotations

from unittest import mock

import pytest
from lxml import etree

from standfast.client.readiness_requests import ReadinessRequester
from standfast.shell.hosts.unit_checks import refresh_readiness_reports

JUST_STARTED = """<cib><configuration><resources>
<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"/></resources></configuration><status>
<node_state id="1" uname="n1" in_ccm="true" crmd="online"/><node_state id="2" uname="n2" in_ccm="false" crmd="offline"/>
</status></cib>"""


@pytest.mark.parametrize(("is_for_drill", "asked"), [(False, [["n1"]]), (True, [])])
def test_diagnosis_without_a_terminal_asks_a_node_that_has_no_report(is_for_drill: bool, asked: list[list[str]]) -> None:
    session = mock.Mock()
    session.output.is_interactive = False
    session.cluster.cib.return_value = etree.fromstring(JUST_STARTED)
    with mock.patch.object(ReadinessRequester, "read") as read:
        refresh_readiness_reports(session, is_for_drill=is_for_drill)
    assert [call.args[0] for call in read.call_args_list] == asked
