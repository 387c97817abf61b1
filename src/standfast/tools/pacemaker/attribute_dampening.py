"""Dampens changes of transient node attributes, for `attrd_updater --delay`.

Dampening (--delay) keeps resources in place when all nodes lose the same gateway within seconds of each other. In Pacemaker,
the attribute manager waits for the delay; here the tool itself does. It first stores the new value in the CIB under a
temporary name. The last node to change the attribute then applies the values of all nodes at once. If the tool is killed
before that, the old value stays in effect and the next call starts again.
"""

from __future__ import annotations

import os
import time

from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient, make_delete_operation
from standfast.compat.xml_text import AttributeSetLocation, elements, transient_attribute_location, xpath_literal

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.cli.manager_client import Operation

DAMPENING_DELAY_S_MAX = 3600.0
AGENT_TIMEOUT_VARIABLE = "OCF_RESKEY_CRM_meta_timeout"
"""The environment variable that holds the calling agent's operation timeout in milliseconds."""
DAMPENING_TO_TIMEOUT_RATIO_MAX = 0.25
DAMPENED_ATTRIBUTE_PREFIX = "#waiting-"
"""The prefix of the temporary attribute name under which a new value is stored during its dampening delay.

Rules do not refer to names with this prefix, so the value has no effect yet.
"""


def dampening_delay_s(text: str) -> float:
    """Parse the dampening delay of an attribute into seconds, capped at a fraction of the calling agent's timeout.

    The agent has to wait for the whole delay. Without the cap, the HealthCPU agent would time out, because it asks for a 30 s
    delay in a 10 s operation.
    """
    if text in {"", "0"}:
        return 0.0
    from standfast.tools.time_text import parse_time_option_s

    delay_s = min(parse_time_option_s(text, 0.0), DAMPENING_DELAY_S_MAX)
    timeout_ms = os.environ.get(AGENT_TIMEOUT_VARIABLE, "")
    return min(delay_s, int(timeout_ms) / 1000 * DAMPENING_TO_TIMEOUT_RATIO_MAX) if timeout_ms.isdecimal() else delay_s


def attribute_values_by_node(manager: ManagerClient, name: str) -> list[tuple[str, str, str]]:
    """Return (node name, value, node id) for each node that has the transient attribute."""
    xml = manager.query_xml_by_xpath("/cib/status")
    found: list[tuple[str, str, str]] = []
    node = node_id = ""
    for tag, attributes in elements(xml):
        if tag == "node_state":
            node, node_id = attributes.get("uname", ""), attributes.get("id", "")
        elif tag == "nvpair" and attributes.get("name") == name:
            found.append((node, attributes.get("value", ""), node_id))
    return found


def _set_attribute_after_delay(
    manager: ManagerClient, location: AttributeSetLocation, name: str, value: str, delay_s: float
) -> None:
    """Set a node attribute after a delay, so that the changes of several nodes take effect together.

    Each node first stores its new value under a temporary name, and waits for `delay_s` seconds. The node that stored its
    value last then applies the values of all nodes. The other nodes apply nothing.
    """
    waiting = f"{DAMPENED_ATTRIBUTE_PREFIX}{name}"
    sets.update(manager, location, waiting, value, sets.find(manager, location, sets.AttributeFilter(waiting)))
    known = attribute_values_by_node(manager, waiting)
    time.sleep(delay_s)
    now = attribute_values_by_node(manager, waiting)
    if any(item not in known for item in now):
        return
    operations: list[Operation] = []
    for node, wanted, node_id in now:
        theirs = transient_attribute_location(node, node_id)
        matches = sets.find(manager, theirs, sets.AttributeFilter(name))
        operations.append(sets.cib_operation_to_set_attribute(theirs, name, wanted, matches))
        operations.append(make_delete_operation(f"{theirs.path}/nvpair[@name={xpath_literal(waiting)}]"))
    if operations:
        manager.apply(*operations)
