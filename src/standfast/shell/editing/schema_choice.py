"""`crm configure schema VERSION` lets the cluster validate its configuration with another schema."""

from __future__ import annotations

from standfast.base.report import Refused, error
from standfast.cib.schema_validation import schema_violation_reports, version_from_schema_name
from standfast.shell.command_context import CommandContext


def change_schema(session: CommandContext, name: str) -> None:
    """Switch to the schema `name` at once. Raise Refused if it is unknown, or if the configuration does not conform to it."""
    if session.edit is not None and session.edit.has_changes:
        raise Refused(error("shell.pending", "there are changes pending", "", "commit or refresh first"))
    root = session.cluster.cib()
    if version_from_schema_name(name) is None:
        remedy = f"name one like the present schema, {root.get('validate-with')}"
        raise Refused(error("shell.no-schema", f"schema {name} is not supported", "", remedy))
    if root.get("validate-with") == name:
        return
    root.set("validate-with", name)
    if violations := schema_violation_reports(root):
        raise Refused(*violations)
    session.cluster.apply([{"kind": "modify", "xml": f'<cib validate-with="{name}"/>'}])
    session.edit = None
