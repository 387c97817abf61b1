"""Names a host in a certificate."""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography import x509


def subject_alt_name(host: str) -> x509.GeneralName:
    """Return the entry of a certificate for a host's name or address."""
    from cryptography import x509

    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
