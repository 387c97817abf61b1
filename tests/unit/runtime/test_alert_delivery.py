"""The mail and webhook agents against the test's own servers on loopback: no alert is lost silently, and no secret leaks."""

from __future__ import annotations

import base64
import contextlib
import email
import email.policy
import json
import os
import socketserver
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler

import pytest

from standfast.tools import alert_mail, alert_retries, alert_webhook

ODD_TEXTS = [
    "a\r\nBcc: x@example.com\r\n\r\n.\r\nQUIT",
    "=?utf-8?q?a=0ABcc:_x@example.com?=",
    'é"\\\x1b[31m\u2028',
    "\udcff",
    "x" * 3000,
]


@pytest.fixture
def send(monkeypatch, capsys):
    """Return a function that runs an agent, and returns its exit code and its error output."""
    monkeypatch.setattr(alert_retries, "RETRY_DELAYS_S", (0.0, 0.0))
    monkeypatch.setattr(alert_mail, "_recent_history_text", str)

    def run(agent, recipient, text="lost", **attributes):
        event = {"CRM_alert_kind": "fencing", "CRM_alert_desc": text, "CRM_alert_recipient": recipient}
        with monkeypatch.context() as patch:
            patch.setattr(os, "environ", event | attributes)
            return agent.main([]), capsys.readouterr().err

    return run


@contextlib.contextmanager
def serving(handler):
    with socketserver.TCPServer(("127.0.0.1", 0), handler) as server:
        server.statuses, server.got, server.tls = [], [], None
        server.address = f"127.0.0.1:{server.server_address[1]}"
        thread = threading.Thread(target=server.serve_forever, args=(0.005,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


class Hook(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.got.append((self.path, self.headers.get("Authorization"), body))
        self.send_response(self.server.statuses.pop(0) if self.server.statuses else 200)
        if self.path.startswith("/moved"):
            self.send_header("Location", f"http://{self.server.address}/new/MARK")
        self.end_headers()

    do_GET = do_POST  # noqa: N815

    def log_message(self, *_):
        pass


class Smtp(socketserver.BaseRequestHandler):
    def handle(self):
        self.connection = self.request
        self.file = self.connection.makefile("rwb", 0)
        self.file.write(b"220 test\r\n")
        while line := self.file.readline():
            self.server.got.append((isinstance(self.connection, ssl.SSLSocket), line))
            self.answer(line[:4].upper(), line)
        self.file.close()
        self.connection.close()

    def answer(self, verb, line):
        if verb == b"EHLO":
            self.file.write(b"250-test\r\n" + b"250-STARTTLS\r\n" * bool(self.server.tls) + b"250 AUTH PLAIN\r\n")
        elif verb == b"STAR":
            self.file.write(b"220 ready\r\n")
            self.file.close()
            self.connection = self.server.tls.wrap_socket(self.connection, server_side=True)
            self.file = self.connection.makefile("rwb", 0)
        elif verb == b"DATA":
            self.file.write(b"354 go on\r\n")
            self.server.mail = b"".join(iter(self.file.readline, b".\r\n"))
            self.file.write(b"%d done\r\n" % (self.server.statuses.pop(0) if self.server.statuses else 250))
        else:
            self.file.write(b"550 no\r\n" if b"nobody@" in line else b"235 ok\r\n" if verb == b"AUTH" else b"250 ok\r\n")


@pytest.fixture
def hook():
    with serving(Hook) as server:
        yield server


@pytest.fixture
def smtp():
    with serving(Smtp) as server:
        server.settings = {"smtp_host": "127.0.0.1", "smtp_port": str(server.server_address[1])}
        yield server


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_redirect_is_a_failure_and_is_not_followed(send, hook, status):
    hook.statuses = [status]
    code, said = send(alert_webhook, f"http://{hook.address}/moved/MARK", token="MARK")
    assert (code, len(hook.got)) == (1, 1)
    assert f"a redirect to http://{hook.address}/" in said
    assert "MARK" not in said


@pytest.mark.parametrize(("statuses", "code", "requests"), [([503, 429], 0, 3), ([500] * 9, 1, 3), ([403], 1, 1)])
def test_webhook_retries_only_temporary_failures(send, hook, statuses, code, requests):
    hook.statuses = list(statuses)
    assert (send(alert_webhook, f"http://{hook.address}/")[0], len(hook.got)) == (code, requests)


def test_password_in_the_url_is_sent_as_basic_authentication(send, hook):
    assert send(alert_webhook, f"http://me:p%2Fss@{hook.address}/a b/é?x=%20") == (0, "")
    assert hook.got[0][:2] == ("/a%20b/%C3%A9?x=%20", "Basic " + base64.b64encode(b"me:p/ss").decode())


@pytest.mark.parametrize(
    ("url", "token"), [("ftp://u:MARK@{}/", ""), ("http://u:MARK/x@{}/", ""), ("http://{}/", "MARK\r\nX: y")]
)
def test_invalid_url_or_token_is_refused_without_being_shown(send, hook, url, token):
    code, said = send(alert_webhook, url.format(hook.address), token=token)
    assert (code, hook.got) == (64, [])
    assert "MARK" not in said


@pytest.mark.parametrize("text", ODD_TEXTS, ids=range(len(ODD_TEXTS)))
def test_arbitrary_alert_text_is_delivered_safely_by_webhook_and_mail(send, hook, smtp, text):
    assert send(alert_webhook, f"http://{hook.address}/", text) == (0, "")
    assert json.loads(hook.got[0][2])["desc"] == text.replace("\udcff", "\ufffd")
    assert send(alert_mail, "ops@example.com", text, **smtp.settings) == (0, "")
    message = email.message_from_bytes(smtp.mail, policy=email.policy.default)
    assert {"Date", "From", "Message-ID"} <= set(message)
    assert "Bcc" not in message
    assert "\n" not in message["Subject"]
    assert smtp.mail.isascii()
    assert max(map(len, smtp.mail.splitlines())) < 1000
    assert sum(line.lower().startswith(b"rcpt") for _, line in smtp.got) == 1


@pytest.mark.parametrize(("statuses", "code", "mails"), [([451], 0, 2), ([554], 1, 1)])
def test_mail_retries_only_temporary_failures(send, smtp, statuses, code, mails):
    smtp.statuses = list(statuses)
    assert send(alert_mail, "ops@example.com", **smtp.settings)[0] == code
    assert sum(line.lower() == b"data\r\n" for _, line in smtp.got) == mails


def test_mail_fails_if_one_of_its_recipients_is_refused(send, smtp):
    code, said = send(alert_mail, "ops@example.com, nobody@example.com", **smtp.settings)
    assert code == 1
    assert "does not accept mail for nobody@example.com" in said


def test_mail_agent_does_not_log_in_without_tls(send, smtp):
    code, said = send(alert_mail, "ops@example.com", smtp_user="me", smtp_password="MARK", **smtp.settings)
    assert code == 1
    assert "STARTTLS" in said
    assert [line[:4].upper() for _, line in smtp.got] == [b"EHLO"]


def test_mail_agent_logs_in_after_starttls(send, smtp, tmp_path, monkeypatch):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    request = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=t -addext subjectAltName=IP:127.0.0.1"
    )
    subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    smtp.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    smtp.tls.load_cert_chain(certificate, key)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    assert send(alert_mail, "ops@example.com", smtp_user="me", smtp_password="MARK", **smtp.settings) == (0, "")
    assert [is_encrypted for is_encrypted, line in smtp.got if line.startswith(b"AUTH")] == [True]
