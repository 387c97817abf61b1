"""`standfast-alert-webhook` is an alert agent that posts each event as JSON. The recipient's value is the URL.

    <alert id="hook" path="/usr/sbin/standfast-alert-webhook"><recipient id="hook-1" value="https://example.com/hook"/></alert>

The object has `text` (a sentence, as chat services want it) and the facts of the event by their names without CRM_alert_.
Instance attribute: token (sent as `Authorization: Bearer TOKEN`). USER:PASSWORD@ in the URL is sent as Basic authentication.
Only a 2xx status counts as delivered, and a redirect is not followed. Temporary failures are retried for 25 seconds.
"""

from __future__ import annotations

import base64
import http.client
import json
import string
import sys
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from functools import partial
from http import HTTPStatus
from urllib.parse import SplitResult, quote, unquote_to_bytes, urlsplit

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.base.secret_values import ALERT_RECIPIENT_SETTING_NAME, masked_value
from standfast.cli.tool_runner import run_alert_agent
from standfast.compat.alert_calls import describe_alert
from standfast.tools.alert_retries import TemporaryDeliveryFailure, deliver_with_retries, replace_invalid_utf8

ALERT_VARIABLE_PREFIX = "CRM_alert_"


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """Makes urllib treat an HTTP redirect as an error.

    If urllib followed a redirect, it would drop the request's body, which describes the event. It would also send the bearer
    token to the other server.
    """

    def redirect_request(self, *_arguments: object, **_options: object) -> None:
        return None


def main(argv: Sequence[str] | None = None) -> int:
    return run_alert_agent("standfast-alert-webhook", __doc__, _post_alert, argv, needs_recipient=True)


def _post_alert(environment: Mapping[str, str]) -> None:
    environment = replace_invalid_utf8(environment)
    url = _parse_url(environment["CRM_alert_recipient"])
    host = url.netloc.rpartition("@")[2]
    target = quote(url._replace(netloc="", scheme="", fragment="").geturl(), safe=string.punctuation)

    facts = {
        name.removeprefix(ALERT_VARIABLE_PREFIX): value
        for name, value in environment.items()
        if name.startswith(ALERT_VARIABLE_PREFIX)
    }
    del facts["recipient"]  # The URL may contain a secret.
    body = json.dumps({"text": describe_alert(environment), **facts}, ensure_ascii=False).encode()
    headers = {"Content-Type": "application/json", "User-Agent": "standfast-alert-webhook"}
    if authorization := _authorization_header(url, environment.get("token", "")):
        headers["Authorization"] = authorization
    # The scheme is always http or https.
    request = urllib.request.Request(f"{url.scheme}://{host}{target}", body, headers, method="POST")  # noqa: S310
    deliver_with_retries(partial(_send_request, request, host))


def _parse_url(text: str) -> SplitResult:
    """Parse the alert's recipient as a URL. Raise Refused unless it is an HTTP or HTTPS URL.

    The error does not quote the URL, which may contain a password.
    """
    try:
        url = urlsplit(text.strip())
        if url.scheme in ("http", "https") and url.hostname and url.port != 0:
            return url
    except ValueError:
        pass
    remedy = "use https://HOST/PATH, and write / ? # in a password as %2F %3F %23"
    raise Refused(error("alert.url", "the recipient is not an HTTP or HTTPS URL", "", remedy), exit_code=EXIT_USAGE)


def _authorization_header(url: SplitResult, token: str) -> str:
    """Return the value of the Authorization header, or "" if there is none. The token takes precedence over the URL's user."""
    if not (token.isascii() and token.isprintable()):
        what = "the token has characters that an HTTP header cannot hold"
        raise Refused(error("alert.token", what, "", "correct the alert's attribute token"), exit_code=EXIT_USAGE)
    if token:
        return f"Bearer {token}"
    if url.username is None:
        return ""
    login = unquote_to_bytes(f"{url.username}:{url.password or ''}")
    return f"Basic {base64.b64encode(login).decode()}"


def _send_request(request: urllib.request.Request, host: str, timeout_s: float) -> None:
    what = f"{host} did not accept the event"
    try:
        urllib.request.build_opener(_NoRedirects).open(request, timeout=timeout_s).close()
    except urllib.error.HTTPError as answer:
        answer.close()
        status = f"HTTP Error {answer.code}"
        if location := answer.headers.get("Location"):
            other = masked_value(ALERT_RECIPIENT_SETTING_NAME, location) if "://" in location else "another path"
            why = f"{status}, a redirect to {other}"
            raise Refused(error("alert.webhook", what, why, "make the final URL the alert's recipient")) from None
        is_busy = answer.code in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
        failure = TemporaryDeliveryFailure if is_busy or answer.code >= HTTPStatus.INTERNAL_SERVER_ERROR else Refused
        raise failure(error("alert.webhook", what, status, "try it with curl")) from None
    except (http.client.InvalidURL, ValueError):
        raise Refused(error("alert.url", what, "the URL is invalid", "correct the alert's recipient")) from None
    except (OSError, http.client.HTTPException) as fault:
        raise TemporaryDeliveryFailure(error("alert.webhook", what, str(fault), "try it with curl")) from None


if __name__ == "__main__":
    sys.exit(main())
