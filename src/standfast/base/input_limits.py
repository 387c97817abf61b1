"""Size limits for inputs that several packages read, and the function that reads a stream within such a limit.

The table of limits in docs/reference.md is generated from these constants and those of each parser.
"""

from __future__ import annotations

import errno

TYPE_CHECKING = False

if TYPE_CHECKING:
    from typing import IO

MIB = 1024 * 1024
CIB_BYTES_MAX = 32 * MIB
"""The largest CIB, after decompression. It is the same for every tool, so that no tool accepts a file that another refuses."""
CONFIGURATION_BYTES_MAX = 16 * MIB
"""The largest configuration that changes may build up. The rest of CIB_BYTES_MAX is left for the status and for indentation."""
REQUEST_BYTES_MAX = 16 * MIB
"""The longest request to a local API. A change of this size would not fit into one message between nodes anyway."""
FAILOVER_IPS_MAX = 2048
"""The most failover IPs in a cluster. One node must be able to renew all of them well within one lease."""
IPV6_FAILOVER_IPS_MAX = 1024
"""The most IPv6 addresses among them. Linux visits every multicast group of an interface to add or renew one address, so the
cost grows with the square of their number. Renewing this many takes about 0.3 s, and twice as many take most of a lease.
"""
SHORT_LEASE_IPV6_FAILOVER_IPS_MAX = 512
LONG_LEASE_S_MIN = 5
"""The shortest `lease`, other than 0, in a cluster with more than SHORT_LEASE_IPV6_FAILOVER_IPS_MAX IPv6 failover IPs.

The limit applies only to the IPv6 addresses. Linux is too slow to renew that many of them more often.
"""
PARAMETER_VALUE_BYTES_MAX = 64 * 1024
"""The maximum size of one parameter value. The kernel allows 128 KiB per environment string."""
PARAMETERS_MAX = 1024
"""The maximum number of parameters and meta-attributes of one operation, counted together."""
ENVIRONMENT_BYTES_MAX = 1024 * 1024
"""The maximum size of an agent's environment. The kernel allows a quarter of the stack limit, 2 MiB by default."""


def read_all_within_limit(stream: IO[bytes], limit_bytes: int) -> bytes:
    """Return all data of the stream. Raise OSError, with a text that names the limit, if there is more than `limit_bytes`."""
    data = stream.read(limit_bytes + 1)
    if len(data) > limit_bytes:
        raise OSError(errno.EFBIG, f"it is larger than the limit of {format_size(limit_bytes)}")
    return data


def format_size(size_bytes: int) -> str:
    """Format a size in the largest unit that divides it, such as "32 MiB"."""
    if size_bytes % MIB == 0:
        return f"{size_bytes // MIB} MiB"
    if size_bytes % 1024 == 0:
        return f"{size_bytes // 1024} KiB"
    return f"{size_bytes:,} bytes"
