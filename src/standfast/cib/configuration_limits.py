"""Refuses a configuration that is valid but exceeds what the nodes can run, so that the commit fails and no start does."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.input_limits import FAILOVER_IPS_MAX
from standfast.base.primitive_settings import uses_builtin_ipaddr2
from standfast.cib.refusal import CibExitCode, refused

CONFIGURATION_LIMITS_LEVEL = 5
"""The protocol level from which the limits apply. Every member must refuse the same changes."""


def check_configuration_limits(root: Element) -> None:
    """Raise Refused if the configuration under `root` exceeds a limit."""
    primitives = root.findall("configuration/resources//primitive")
    if len(primitives) > FAILOVER_IPS_MAX and (count := sum(map(uses_builtin_ipaddr2, primitives))) > FAILOVER_IPS_MAX:
        why = f"there would be {count:,}, and the limit is {FAILOVER_IPS_MAX:,}"
        raise refused("too-many-addresses", CibExitCode.CONFIG, "too many failover IPs", why, "route a subnet to one failover IP")
