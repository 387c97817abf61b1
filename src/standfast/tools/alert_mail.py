"""`standfast-alert-mail` is an alert agent that sends e-mail. The recipient's value is the e-mail address.

    <alert id="mail" path="/usr/sbin/standfast-alert-mail"><recipient id="mail-1" value="ops@example.com"/></alert>

Instance attributes: smtp_host (localhost), smtp_port (25; 465 with TLS from the start, 587 with STARTTLS), smtp_user,
smtp_password, email_sender (hacluster@ this host). With smtp_user, the server must offer TLS with a valid certificate; the
attribute SSL_CERT_FILE names your own CA's certificate. Temporary failures are retried for 25 seconds.
"""

from __future__ import annotations

import contextlib
import email.policy
import email.utils
import smtplib
import socket
import ssl
import sys
from collections.abc import Mapping, Sequence
from email.message import EmailMessage
from functools import partial

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.ids import US_PER_S
from standfast.base.quoting import escape_control_chars
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_alert_agent
from standfast.client.daemon_connection import Connection
from standfast.client.history_source import read_history
from standfast.compat.alert_calls import describe_alert
from standfast.compat.date_text import ctime_text
from standfast.history.folded_events import fold_events, format_events
from standfast.history.history_text import without_duplicates
from standfast.runtime.tls_contexts import verifying_tls_context
from standfast.tools.alert_retries import TemporaryDeliveryFailure, deliver_with_retries, replace_invalid_utf8

TLS_PORT = 465
STARTTLS_PORT = 587
HISTORY_ENTRIES_READ_MAX = 1000
HISTORY_EVENTS_PER_MAIL = 10


def main(argv: Sequence[str] | None = None) -> int:
    return run_alert_agent("standfast-alert-mail", __doc__, _send_alert_mail, argv, needs_recipient=True)


def _send_alert_mail(environment: Mapping[str, str]) -> None:
    environment = replace_invalid_utf8(environment)
    port = environment.get("smtp_port") or "25"
    if not (port.isdecimal() and len(port) <= 5 and 0 < int(port) < 65536):
        raise Refused(error("alert.mail", f"smtp_port={port} is not a port", "", "smtp_port=25"), exit_code=EXIT_USAGE)
    message = build_alert_mail(environment, environment["CRM_alert_recipient"], _recent_history_text())
    deliver_with_retries(partial(_submit_to_smtp_server, message, environment, int(port)))


def _submit_to_smtp_server(message: EmailMessage, environment: Mapping[str, str], port: int, timeout_s: float) -> None:
    """Hand the mail to the server. Raise Refused unless the server accepts it for every recipient."""
    host = environment.get("smtp_host") or "localhost"
    what = f"{host}:{port} does not accept mail for {message['To']}"
    remedy = "check the alert's smtp_host and smtp_port, and the server's log"
    context = verifying_tls_context()
    connect = partial(smtplib.SMTP_SSL, context=context) if port == TLS_PORT else smtplib.SMTP
    user = environment.get("smtp_user")
    try:
        with contextlib.closing(connect(host, port, timeout=timeout_s)) as server:
            if port == STARTTLS_PORT or (user and port != TLS_PORT):
                server.starttls(context=context)
            if user:
                server.login(user, environment.get("smtp_password", ""))
            refused = server.send_message(message)
            # Ignore an error while disconnecting: the server already has the mail, so a retry would send it twice.
            with contextlib.suppress(OSError):
                server.quit()
    except UnicodeError:
        raise Refused(error("alert.mail", what, "the host, user or password has invalid characters", remedy)) from None
    except OSError as fault:
        failure = TemporaryDeliveryFailure if _is_temporary_smtp_error(fault) else Refused
        raise failure(error("alert.mail", what, str(fault), remedy)) from fault
    if refused:
        raise Refused(error("alert.mail", f"{host}:{port} does not accept mail for {', '.join(refused)}", "", remedy))


def _is_temporary_smtp_error(fault: OSError) -> bool:
    """Return True for a network error, and for the 4xx replies with which a server asks for another attempt."""
    if isinstance(fault, smtplib.SMTPResponseException):
        return fault.smtp_code // 100 == 4
    if isinstance(fault, smtplib.SMTPRecipientsRefused):
        return any(code // 100 == 4 for code, _ in fault.recipients.values())
    return not isinstance(fault, smtplib.SMTPNotSupportedError | ssl.SSLCertVerificationError)


def build_alert_mail(environment: Mapping[str, str], recipient: str, events: str) -> EmailMessage:
    """Build the alert e-mail. The subject describes the event, and the body adds recent history and the CRM_alert_ variables."""
    # Encode the mail as 7-bit text, because not every mail server accepts 8-bit text.
    message = EmailMessage(email.policy.default.clone(cte_type="7bit"))
    sender = environment.get("email_sender") or "hacluster"
    message["From"] = _safe_header_text(sender if "@" in sender else f"{sender}@{socket.gethostname()}")
    message["To"] = _safe_header_text(recipient)
    message["Subject"] = _safe_header_text(describe_alert(environment))
    message["Date"] = email.utils.formatdate(localtime=True)
    message["Message-ID"] = email.utils.make_msgid(domain=socket.gethostname())
    message["Auto-Submitted"] = "auto-generated"
    facts = "\n".join(f"{name}={value}" for name, value in sorted(environment.items()) if name.startswith("CRM_alert_"))
    body = f"{describe_alert(environment)}\n\n{events or 'See crm history for details.'}\n\n{facts}\n"
    message.set_content(escape_control_chars(body))
    return message


def _safe_header_text(text: str) -> str:
    """Return the text as one line that is safe in a mail header.

    The sequence `=?` is broken up, because it starts a MIME encoded word, which could hide a line break.
    """
    return escape_control_chars(" ".join(text.split())).replace("=?", "= ?")


def _recent_history_text() -> str:
    """Return the latest events as `crm history` prints them, or "" if the manager does not answer quickly."""
    try:
        with Connection("manager", timeout_s=2.0) as manager:
            entries = without_duplicates(read_history(manager.call, limit=HISTORY_ENTRIES_READ_MAX))
    except (Refused, OSError, ValueError):
        return ""
    return format_events(fold_events(entries)[-HISTORY_EVENTS_PER_MAIL:], lambda at_us: ctime_text(at_us // US_PER_S))


if __name__ == "__main__":
    sys.exit(main())
