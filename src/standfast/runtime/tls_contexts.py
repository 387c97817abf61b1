"""The TLS context with which Standfast verifies a server's certificate."""

from __future__ import annotations

import ssl


def verifying_tls_context(ca_file: str = "") -> ssl.SSLContext:
    """Return a client's context that trusts the authorities in `ca_file`, or by default those of the system.

    It accepts the same certificates on every Python. From 3.13 on, the default is VERIFY_X509_STRICT, which refuses an authority
    without the extension keyUsage. A plain `openssl req -x509` makes such an authority, and curl and etcd accept it.
    """
    context = ssl.create_default_context(cafile=ca_file or None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
