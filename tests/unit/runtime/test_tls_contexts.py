"""A private authority that worked on Python 3.11 keeps working on 3.13, whose default is stricter."""

from __future__ import annotations

import ssl

from standfast.runtime.tls_contexts import verifying_tls_context


def test_context_verifies_the_server_but_not_strictly_whatever_pythons_default_is(monkeypatch) -> None:
    strict = ssl.create_default_context()
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda cafile: strict)
    context = verifying_tls_context()
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
