"""The intended differences between crm_verify and Pacemaker 3.0.2's, with reasons. Everything else must be equal."""

from __future__ import annotations

import re
from typing import Final

SILENT: Final = (
    (
        re.compile(r"warning: Support for legacy name '.*' for cluster option"),
        "names of 2.x are accepted for good: what the tools of today's distributions write is no reason to call it wrong",
    ),
    (re.compile(r"warning: Support for the (Master|Slave) role"), "the same"),
    (re.compile(r"warning: Support for the master-(node-)?max meta-attribute"), "the same"),
)
"""Pacemaker's messages that Standfast omits. Without them, a configuration may pass that Pacemaker rejects."""

NOTED: Final = re.compile(r"(?<=does not reference a valid object).*")
"""Matches the XPath that Pacemaker appends for its own log. Standfast's message ends with the line number instead."""

CASES: Final = {
    "bug-cl-5219": "poweroff",
    "order-serialize": "poweroff",
    "order-serialize-set": "poweroff",
    "option-poweroff": "poweroff",
    "node-no-name": "the original aborts; a node without a name is called by its id",
    "order-itself": "the original aborts; the constraint is reported and ignored",
    "template-itself": "the original crashes after its error; the resource is ignored",
    "template-of-a-primitive": "the original crashes after its error; the resource is ignored",
    "unknown-kind-none": "the original crashes after its error; the resource is ignored",
    "no-class-none": "the original fails without a word; the resource is reported as one that cannot be run",
    "same-id-none": "the original takes both without a word; the second is reported and ignored",
    "schema-missing": "a CIB that names no schema keeps to the first that it conforms to, as with 2.1.5; 3.x refuses it",
    "empty-cib": "the same, and it conforms to none",
    "not-a-cib": "said without 'error:', by both",
    "no-xml": "said without 'error:', by both",
}
"""The cases that differ, each with its reason.

"poweroff" means this: Pacemaker 3.x would reboot a node although fencing-action=poweroff is set. Standfast treats the value as
off and warns, like 2.1.5. The exit status is the same.
"""

EXIT: Final = {"schema-missing": 0, "node-no-name": 78, "order-itself": 78} | dict.fromkeys(
    ("template-itself", "template-of-a-primitive", "unknown-kind-none"), 78
)
"""Standfast's exit status, for the cases in which it differs from Pacemaker's."""
