"""Hosts that share a replication key accept each other in a TLS handshake, and nobody else."""

import os
import pwd
import ssl
import stat
from datetime import UTC, datetime

import pytest
from cryptography import x509
from lxml import etree

from standfast.base.secret_uses import REPLICATION_KEY, secret_uses
from standfast.host import replication_tls, secret_files


@pytest.fixture
def install(tmp_path, monkeypatch):
    def on_host(name, replication_key, host_names=()):
        (tmp_path / name).mkdir()
        monkeypatch.setattr(secret_files, "FOLDER", tmp_path / name / "secrets")
        monkeypatch.setattr(replication_tls, "FOLDER", tmp_path / name / "standfast/replication")
        secret_files.write_secret(secret_files.FOLDER, "db", REPLICATION_KEY, replication_key)
        return replication_tls.install_tls_files("db", pwd.getpwuid(os.getuid()).pw_name, [name, *host_names])

    return on_host


def shake_hands(client_files, server_files, server_name):
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    contexts = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    for context, files in zip(contexts, (client_files, server_files), strict=True):
        context.load_verify_locations(files.authority)
        context.load_cert_chain(files.certificate, files.key)
        context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_X509_STRICT
    client = contexts[0].wrap_bio(to_client, to_server, server_hostname=server_name)
    server = contexts[1].wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    server.do_handshake()
    return server.getpeercert()


@pytest.mark.parametrize("server_name", ["two", "192.0.2.2", "2001:db8::2"])
def test_hosts_with_the_same_replication_key_accept_each_other(install, server_name):
    client = shake_hands(install("one", "key"), install("two", "key", ["192.0.2.2", "2001:db8::2"]), server_name)
    assert client["subjectAltName"] == (("DNS", "one"),)


def test_server_and_client_both_refuse_a_host_with_another_key(install):
    own, foreign = install("one", "key"), install("two", "other key")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(own, foreign, "two")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(foreign._replace(authority=own.authority), own, "one")


def test_certificates_are_valid_at_any_time_and_the_key_is_private(install):
    files = install("one", "key")
    for path in (files.authority, files.certificate):
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
        assert certificate.not_valid_before_utc == datetime(1970, 1, 1, tzinfo=UTC)
        assert certificate.not_valid_after_utc.year == 9999
    assert stat.S_IMODE(files.key.stat().st_mode) == 0o600


def test_meta_attribute_makes_the_replication_key_a_secret_that_is_in_use():
    root = etree.fromstring(f"""<cib><configuration><resources><clone id="c"><primitive id="db" class="ocf" type="redis">
        <meta_attributes id="m"><nvpair id="n" name="{REPLICATION_KEY}" value="lrm://"/></meta_attributes>
        </primitive></clone></resources></configuration></cib>""")
    assert list(secret_uses(root)) == [("db", REPLICATION_KEY), ("db", "password")]
