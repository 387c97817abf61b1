"""Refuses a configuration that is valid but exceeds what the nodes can run, so that the commit fails and no start does."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.input_limits import (
    CIB_BYTES_MAX,
    CONFIGURATION_BYTES_MAX,
    FAILOVER_IPS_MAX,
    IPV6_FAILOVER_IPS_MAX,
    LONG_LEASE_S_MIN,
    MIB,
    SHORT_LEASE_IPV6_FAILOVER_IPS_MAX,
    format_size,
)
from standfast.base.primitive_settings import parameters_of, uses_builtin_ipaddr2
from standfast.base.runnable_definitions import largest_values, problem_of_sizes
from standfast.cib.change_format import Change, OpKind
from standfast.cib.cib_document import XML_NESTING_DEPTH_MAX, check_nesting, compact_xml
from standfast.cib.refusal import CibExitCode, refused

_LARGE_RESOURCES_XPATH = "configuration/resources//*[instance_attributes/nvpair[position() = 200 or string-length(@value) > 200]]"
"""Preselects the few resources that are large enough to be measured."""

_IPV6_PARAMETER_COUNT_XPATH = "count(configuration/resources//nvpair[@name = 'ip' and contains(@value, ':')])"

_LARGE_CHANGE_CHARS_MIN = 256 * 1024
"""Smaller changes of the status are too frequent to measure the whole CIB for each. One MiB is kept free for them."""
_SECTION_DEPTH_MAX = 4


def check_document_limits(root: Element, change: Change, *, changes_configuration: bool) -> None:
    """Raise Refused if `change` has made the CIB under `root` too deep or too large for a journal or a joining node to read.

    A deletion is always accepted, so that an oversized CIB can be repaired.
    """
    additions = [step for step in change.operations if step.xml and step.kind is not OpKind.DELETE]
    if any(step.xpath or step.xml.count("</") >= XML_NESTING_DEPTH_MAX - _SECTION_DEPTH_MAX for step in additions):
        check_nesting(root, "input")
    if additions and changes_configuration:
        _check_size("configuration", len(compact_xml(root.findall("configuration")[0])), CONFIGURATION_BYTES_MAX)
    if sum(len(step.xml) for step in additions) >= _LARGE_CHANGE_CHARS_MIN:
        _check_size("CIB", len(compact_xml(root)) + MIB, CIB_BYTES_MAX)


def _check_size(subject: str, size_bytes: int, bytes_max: int) -> None:
    if size_bytes > bytes_max:
        why = f"it would need {size_bytes:,} bytes, and the limit is {format_size(bytes_max)}"
        raise refused("too-large", CibExitCode.CONFIG, f"the {subject} would be too large", why, "keep large values in files")


def check_configuration_limits(root: Element, change: Change) -> None:
    """Raise Refused if the configuration under `root`, to which `change` has led, exceeds a limit."""
    primitives = root.findall("configuration/resources//primitive")
    if len(primitives) > FAILOVER_IPS_MAX:
        _check_address_count("failover IPs", sum(map(uses_builtin_ipaddr2, primitives)), FAILOVER_IPS_MAX)
    if root.xpath(_IPV6_PARAMETER_COUNT_XPATH) > SHORT_LEASE_IPV6_FAILOVER_IPS_MAX:
        _check_ipv6_addresses(primitives)
    for owner in root.xpath(_LARGE_RESOURCES_XPATH):
        # An earlier release may have accepted such parameters. They must not block changes of other resources.
        ids = (pair.get("id", "") for pair in owner.iterfind("instance_attributes/nvpair"))
        if (why := _exceeded_parameter_limit(owner)) and any(each in step.xml for each in ids for step in change.operations):
            what = f"the parameters of {owner.get('id')} are too large for an agent"
            raise refused("parameters-too-large", CibExitCode.CONFIG, what, why, "put the data into a file, and pass its path")


def _check_address_count(subject: str, count: int, count_max: int) -> None:
    if count > count_max:
        why = f"there would be {count:,}, and the limit is {count_max:,}"
        raise refused("too-many-addresses", CibExitCode.CONFIG, f"too many {subject}", why, "route a subnet to one failover IP")


def _check_ipv6_addresses(primitives: list[Element]) -> None:
    """Raise Refused if one node could not renew all IPv6 failover IPs among `primitives` with ease."""
    addresses = {primitive.get("id"): parameters_of(primitive) for primitive in primitives if uses_builtin_ipaddr2(primitive)}
    leases = {name: given.get("lease", "").strip() for name, given in addresses.items() if ":" in given.get("ip", "")}
    _check_address_count("IPv6 failover IPs", len(leases), IPV6_FAILOVER_IPS_MAX)
    short_leases = set(map(str, range(1, LONG_LEASE_S_MIN)))
    too_short = [name for name, lease in leases.items() if lease in short_leases]
    if too_short and len(leases) > SHORT_LEASE_IPV6_FAILOVER_IPS_MAX:
        what = f"the lease of {too_short[0]} is too short for {len(leases):,} IPv6 failover IPs"
        why = f"Linux is too slow to renew more than {SHORT_LEASE_IPV6_FAILOVER_IPS_MAX} that often"
        remedy = f"delete the parameter lease, or set it to {LONG_LEASE_S_MIN} or more"
        raise refused("too-many-addresses", CibExitCode.CONFIG, what, why, remedy)


def _exceeded_parameter_limit(owner: Element) -> str:
    """Return which limit would make every operation of the resource fail, or "" if there is none."""
    own = ((pair.get("name", ""), pair.get("value", "")) for pair in owner.iterfind("instance_attributes/nvpair"))
    return problem_of_sizes(largest_values((*own, *parameters_of(owner).items())))
