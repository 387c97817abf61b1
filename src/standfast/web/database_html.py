"""Renders what `crm database status` shows."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.diagnosis.database_overview import Outlook, Overview
from standfast.web.cluster_view import BAD, GOOD, NOTE
from standfast.web.page_frame import Html, element, join_html, render_state_badge, section, table

_TONES = {Outlook.SAFE: GOOD, Outlook.NO_PRIMARY: BAD}


def render_databases(databases: Sequence[Overview]) -> Html:
    if not databases:
        return element("section", id="databases", hidden=True)
    return section("databases", "Databases", *map(_render_database, databases))


def _render_database(database: Overview) -> Html:
    outlook = render_state_badge(f"{database.id}: {database.sentence()}", _TONES.get(database.outlook, NOTE))
    rows = database.table()
    return join_html([element("p", outlook), table(rows[0], rows[1:]) if rows else None])
