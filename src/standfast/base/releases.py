"""The protocol levels that this release supports, and the Pacemaker version that it reports.

A release supports every level from LOWEST_PROTOCOL_LEVEL to NEWEST_PROTOCOL_LEVEL. A cluster uses the highest level that all
its members support, and never returns to a lower one. ADR 0024 names the release of each level.

A new message type belongs to the first level that has not been released yet. Register it in the matching table:

    a record between engines     SINCE_LEVEL in engine/packet_format.py
    an event between managers    MINIMUM_LEVEL in controller/manager_messages.py

Any other new behaviour gets a line in the table below.

Messages that are newer than the cluster's level are not sent. Other code compares its entry of that table with
`ClusterProtocolLevel.in_use` (engine/embedded/cluster_level.py) or `PresentManagers.level`.
"""

from __future__ import annotations

LOWEST_PROTOCOL_LEVEL = 7
"""The lowest protocol level that this release supports, that of release 0.9.0. Peers with an older release are refused."""

NEWEST_PROTOCOL_LEVEL = 8
"""The highest protocol level that this release supports."""

# Every behaviour that depends on the level. An entry goes, with the code for older nodes, once no supported node can be below it.
CHANGE_RULES_LEVEL = 7  # A change obeys the document's limits, and matches by `id-ref`. 0.9.0 sends 6 while a manager is away.
ROLL_LEVEL = 8  # A manager takes its host's turn in `crm cluster roll`.
EXACT_RECORD_LEVEL = 8  # The servers of a built-in database say who is current (`WriterFacts` in base/data_record.py).
DEVICE_NOTE_LEVEL = 8  # Neutron keeps a note. An older node would serve alone, and leave that note in place.
PATIENCE_LENGTH_LEVEL = 8  # A heartbeat says how long its sender's patience is. An older node would drop that heartbeat.

UNSUPPORTED_RELEASES = {1: "0.1.0", 2: "0.2.0", 3: "0.3.0 or 0.4.0", 4: "0.5.0", 5: "0.6.0", 6: "0.7.0 or 0.8.0"}
"""The releases of each protocol level that is no longer supported, for the messages that refuse such a peer."""


def way_to_upgrade(level: int) -> str:
    """Return how a cluster gets from the unsupported `level` to this release."""
    stop = "stop the cluster on all nodes for the upgrade"
    return f"upgrade all nodes to 0.9.0 first, or {stop}" if level == LOWEST_PROTOCOL_LEVEL - 1 else stop


CRM_DEBUG_ORIGIN = "standfast"
"""The value of crm-debug-origin, which names the program that wrote a history entry."""

PACEMAKER_VERSION = "2.1.5"
FEATURE_SET = "3.16.1"
"""The crm_feature_set of the Pacemaker release in PACEMAKER_VERSION. Resource agents use it to choose which commands to call
(ocf_promotion_score in resource-agents).
"""
