"""Tests the client and the server side of TLS over a socket pair, with a pre-shared key or with certificates."""

from __future__ import annotations

import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.runtime.remote_tls import CertificatePaths, GnuTls, TlsCredentials, TlsFailed, TlsSession

KEY = bytes(range(256)) * 16  # 4,096 bytes, as in Pacemaker's documentation

KEY_WORDS = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"


class Pair:
    """A server and a client. Use as a context manager."""

    def __init__(self, servers: bytes | CertificatePaths, clients: bytes | CertificatePaths) -> None:
        library, self.ends = GnuTls(), socket.socketpair()
        for end in self.ends:
            end.settimeout(0)
        self.server = TlsSession(self.ends[0], TlsCredentials(library, servers, is_server=True))
        self.client = TlsSession(self.ends[1], TlsCredentials(library, clients))

    def __enter__(self) -> Pair:
        return self

    def __exit__(self, *_: object) -> None:
        for session, end in zip((self.server, self.client), self.ends, strict=True):
            session.close(in_order=False)
            end.close()

    def shake_hands(self) -> list[str]:
        """Run the handshake, and return the error messages of both sides. A side that fails shuts down its socket."""
        open_ends, said = [self.client, self.server], []
        for _ in range(10):
            for session in tuple(open_ends):
                try:
                    if session.handshake() is None:
                        open_ends.remove(session)
                except TlsFailed as failed:
                    said.append(str(failed))
                    open_ends.remove(session)
                    self.ends[session is self.client].shutdown(socket.SHUT_RDWR)
        assert not open_ends
        return said


def test_tls_handshake_succeeds_with_the_same_long_pre_shared_key() -> None:
    with Pair(KEY, KEY) as pair:
        assert pair.shake_hands() == []
        assert pair.client.send(b"header") == 6
        assert pair.client.send(b"xml") == 3
        assert [pair.server.receive(), pair.server.receive()] == [b"header", b"xml"], "each in a record of its own"
        assert pair.server.send(b"reply") == 5
        assert pair.client.receive() == b"reply"


def test_tls_handshake_fails_with_a_different_pre_shared_key() -> None:
    with Pair(KEY, KEY[:-1]) as pair:
        assert pair.shake_hands()[0] == "it has a different key"


@pytest.fixture(scope="module")
def issued(tmp_path_factory: pytest.TempPathFactory) -> dict[str, CertificatePaths]:
    """Return server and client certificates from one CA, and a "stranger" certificate from another CA."""
    if shutil.which("openssl") is None:
        pytest.skip("certificates are made by openssl, which is not here")
    folder = tmp_path_factory.mktemp("certificates")
    found = {}
    for authority, names in (("ours", ("server", "client")), ("theirs", ("stranger",))):
        make(
            folder,
            f"req -x509 -newkey rsa:2048 -nodes -days 9 -subj /CN={authority} -keyout {authority}.key -out {authority}.pem",
        )
        for name in names:
            make(folder, f"req -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.csr")
            make(
                folder,
                f"x509 -req -days 9 -in {name}.csr -CA {authority}.pem -CAkey {authority}.key -CAcreateserial -out {name}.pem",
            )
            found[name] = CertificatePaths(*(str(folder / file) for file in (f"{authority}.pem", f"{name}.pem", f"{name}.key")))
    return found


def make(folder: Path, words: str) -> None:
    subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)


@pytest.mark.slow
def test_tls_handshake_succeeds_with_certificates_from_the_same_ca(issued: dict[str, CertificatePaths]) -> None:
    with Pair(issued["server"], issued["client"]) as pair:
        assert pair.shake_hands() == []
        pair.client.send(b"xml")
        assert pair.server.receive() == b"xml"


@pytest.mark.slow
def test_tls_handshake_with_mismatched_credentials_explains_the_mismatch(issued: dict[str, CertificatePaths]) -> None:
    said = {}
    for name, servers, clients in (
        ("another authority", issued["server"], issued["stranger"]),
        ("a key for certificates", issued["server"], KEY),
        ("certificates for a key", KEY, issued["client"]),
    ):
        with Pair(servers, clients) as pair:
            said[name] = pair.shake_hands()[0]
    mixed = "one side uses certificates (PCMK_ca_file, PCMK_cert_file, PCMK_key_file), the other has the key"
    assert said == {
        "another authority": "its certificate is not signed by the authority in PCMK_ca_file, has expired, or was revoked",
        "a key for certificates": mixed,
        "certificates for a key": mixed,
    }


def test_empty_or_missing_ca_file_is_refused(issued: dict[str, CertificatePaths], tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    for wrong in (str(tmp_path / "empty"), str(tmp_path / "missing")):
        with pytest.raises(Refused, match="cannot be used"):
            TlsCredentials(GnuTls(), CertificatePaths(wrong, issued["client"].certificate, issued["client"].key))
