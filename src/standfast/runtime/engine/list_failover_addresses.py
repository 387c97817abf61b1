"""Lists the failover IPs of a CIB for the engine, in a process of its own.

Only a join needs XML in the engine. lxml would take 1.3 MiB there for good, and loading it late would delay the heartbeats.
"""

from __future__ import annotations

import json
import subprocess
import sys
from ipaddress import ip_address

from standfast.base.failover_addresses import FailoverAddress, failover_addresses
from standfast.base.report import Refused, error

LISTING_TIMEOUT_S = 30.0


def failover_addresses_in_xml(resources_xml: str) -> tuple[FailoverAddress, ...]:
    """Return the failover IPs in the `resources` section of a CIB. This blocks. Raise Refused if the child process fails."""
    command = (sys.executable, "-P", "-m", __name__)
    try:
        child = subprocess.run(command, input=resources_xml.encode(), capture_output=True, timeout=LISTING_TIMEOUT_S, check=True)
    except subprocess.CalledProcessError as failed:
        why = failed.stderr.decode(errors="replace").strip().rpartition("\n")[2] or str(failed)
    except (OSError, subprocess.TimeoutExpired) as fault:
        why = str(fault)
    else:
        return tuple(FailoverAddress(resource, ip_address(ip), prefix) for resource, ip, prefix in json.loads(child.stdout))
    raise Refused(error("join.unchecked", "the member cannot check the new host's addresses", why, "join again"))


def main() -> None:
    """Read the XML from stdin, and print the addresses as JSON. Keep that format: after an upgrade, the old engine reads it."""
    from lxml import etree

    resources = etree.fromstring(sys.stdin.buffer.read(), etree.XMLParser(resolve_entities=False, huge_tree=True))
    json.dump([(each.resource, str(each.ip), each.prefix) for each in failover_addresses(resources)], sys.stdout)


if __name__ == "__main__":
    main()
