"""Writes the TLS files with which the servers of one database encrypt their replication, and recognise each other.

All keys are derived from the database's replication key, which is a secret of the cluster. Every host that has this secret can
therefore issue its own certificate, without asking another host. The certificates never expire, and no clock is too early for
them, because a failed handshake would stop the replication. To revoke them, replace the secret.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.secret_uses import REPLICATION_KEY
from standfast.host import secret_files
from standfast.host.atomic_file import PRIVATE_FILE_MODE, install_file, staged_file
from standfast.host.certificate_names import subject_alt_name

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec

FOLDER = Path("/etc/standfast/replication")
"""The parent of each database's folder. It is in /etc because SELinux lets every server read there."""
_AUTHORITY_NAME = "Standfast replication"
_HOST_NAME = "Standfast database host"
_EARLIEST = datetime(1970, 1, 1, tzinfo=UTC)
_NO_EXPIRY = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""RFC 5280 reserves this time for a certificate that does not expire."""
_PUBLIC_FILE_MODE = 0o644
_FOLDER_MODE = 0o755


class TlsFiles(NamedTuple):
    """The paths of the authority's certificate, and of this host's certificate and key, which serve a server and a client."""

    authority: Path
    certificate: Path
    key: Path

    @property
    def issuer(self) -> str:
        """The authority's name, in the form that MariaDB's `REQUIRE ISSUER` takes."""
        return f"/CN={_AUTHORITY_NAME}"


def tls_files(database_id: str) -> TlsFiles:
    folder = FOLDER / database_id
    return TlsFiles(folder / "authority.crt", folder / "host.crt", folder / "host.key")


def install_tls_files(database_id: str, user: str, host_names: Iterable[str]) -> TlsFiles:
    """Write the files of a database for the Unix user `user`. Files of an earlier call with the same secret stay compatible.

    `host_names` are the names and addresses by which the other servers reach this host. Raise SecretMissing or OSError.
    """
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    replication_key = secret_files.read_secret(secret_files.FOLDER, database_id, REPLICATION_KEY)
    authority_key, host_key = _derive_key(replication_key, _AUTHORITY_NAME), _derive_key(replication_key, _HOST_NAME)
    authority, certificate = _authority_certificate(authority_key), _host_certificate(host_key, authority_key, host_names)
    files, owner = tls_files(database_id), pwd.getpwnam(user)
    for folder in (FOLDER.parent, FOLDER, files.key.parent):
        if not folder.is_dir():
            folder.mkdir()
            folder.chmod(_FOLDER_MODE)  # Root's umask must not lock the server out.
    for path, data, mode in (
        (files.authority, authority.public_bytes(Encoding.PEM), _PUBLIC_FILE_MODE),
        (files.certificate, certificate.public_bytes(Encoding.PEM), _PUBLIC_FILE_MODE),
        (files.key, host_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), PRIVATE_FILE_MODE),
    ):
        with staged_file(path, data, mode) as staged:
            os.chown(staged, owner.pw_uid, owner.pw_gid)
            install_file(staged, path)
    return files


def _derive_key(replication_key: str, purpose: str) -> ec.EllipticCurvePrivateKey:
    """Return a key on the curve P-256. PostgreSQL's channel binding does not work with Ed25519."""
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    # A number of 31 bytes is always below the order of the curve's group.
    number = HKDF(SHA256(), 31, salt=None, info=purpose.encode()).derive(replication_key.encode())
    return ec.derive_private_key(int.from_bytes(number) + 1, ec.SECP256R1())


def _authority_certificate(key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    from cryptography import x509
    from cryptography.hazmat.primitives.hashes import SHA256

    signs_certificates = x509.KeyUsage(
        digital_signature=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=True,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        _begin_certificate(_AUTHORITY_NAME, key, key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(signs_certificates, critical=True)
        .sign(key, SHA256())
    )


def _host_certificate(
    key: ec.EllipticCurvePrivateKey, authority_key: ec.EllipticCurvePrivateKey, host_names: Iterable[str]
) -> x509.Certificate:
    from cryptography import x509
    from cryptography.hazmat.primitives.hashes import SHA256

    uses = [x509.oid.ExtendedKeyUsageOID.SERVER_AUTH, x509.oid.ExtendedKeyUsageOID.CLIENT_AUTH]
    return (
        _begin_certificate(_HOST_NAME, key, authority_key)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(x509.SubjectAlternativeName(map(subject_alt_name, dict.fromkeys(host_names))), critical=False)
        .sign(authority_key, SHA256())
    )


def _begin_certificate(
    subject: str, key: ec.EllipticCurvePrivateKey, authority_key: ec.EllipticCurvePrivateKey
) -> x509.CertificateBuilder:
    from cryptography import x509

    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name.from_rfc4514_string(f"CN={subject}"))
        .issuer_name(x509.Name.from_rfc4514_string(f"CN={_AUTHORITY_NAME}"))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_EARLIEST)
        .not_valid_after(_NO_EXPIRY)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(authority_key.public_key()), critical=False)
    )
