"""The text that the command-line tools print after a cleanup or refresh of resources."""

from __future__ import annotations

from collections.abc import Sequence


def cleanup_text(cleaned: Sequence[Sequence[str]], resource: str, node: str, *, is_refresh: bool) -> str:
    """Return one line for each (resource, node) in `cleaned`, or a line that says that there was nothing to clean up.

    `resource` and `node` are the names that the user asked for. An empty name means every resource or every node.
    """
    if cleaned:
        return "".join(f"Cleaned up {name} on {where}\n" for name, where in cleaned)
    subject = f"{resource} has no" if resource else "no resource has any"
    records = "history" if is_refresh else "failures"
    place = f" on {node}" if node else ""
    return f"Nothing to clean up: {subject} {records}{place}\n"


def resource_refresh_output_lines(cleared_count: int) -> list[str]:
    """Return the lines that Pacemaker's `crm_resource --refresh` prints at the end. Scripts wait for the last line.

    `cleared_count` is the number of resource histories that were cleared. Pacemaker prints one "got reply" line for each.
    """
    count = max(cleared_count, 1)
    waiting = f"Waiting for {count} {'reply' if count == 1 else 'replies'} from the controller"
    return [waiting, *["... got reply"] * (count - 1), "... got reply (done)"]
