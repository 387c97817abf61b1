"""The page shows what `crm database status` shows."""

from __future__ import annotations

import lxml.html
import pytest

from standfast.base.database_reports import ServerReport, State
from standfast.web.cluster_html import sections
from standfast.web.cluster_view import ViewApiReplies, build_cluster_view
from tests.unit.shell.test_shell_database import ONE, TWO, pair

pytestmark = pytest.mark.slow


def test_page_has_the_roles_the_lag_the_pending_restarts_and_the_outlook() -> None:
    _, manager = pair()
    manager.report(ONE, ServerReport(State.IN_SYNC, source=TWO, lag_s=20, awaits_restart=("<own>.cnf",)))
    view = build_cluster_view(ViewApiReplies(manager.verb_status({}), manager.cib.root, None, ()), str)
    shown = lxml.html.fromstring(sections(view)["databases"])
    assert "pg: a failover now would lose no acknowledged write" in shown.text_content()
    assert [[cell.text_content() for cell in row] for row in shown.iter("tr")] == [
        ["Node", "Role", "Lag", "A restart would apply"],
        [ONE, "replica, in sync", "20 s", "<own>.cnf"],
        [TWO, "primary", "", ""],
    ]
