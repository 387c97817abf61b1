"""Finds the new webhooks that would send a token or a password over the network unencrypted.

They are refused when they are added, and not when an event is sent, because an alert that exists must not fall silent.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from urllib.parse import urlsplit

from standfast.base.cib_values import is_true
from standfast.base.report import Report, error
from standfast.crm_language.configuration import Configuration

WEBHOOK_AGENT = "standfast-alert-webhook"
UNENCRYPTED_LOGIN_ATTRIBUTE = "send_login_unencrypted"
"""The attribute of an alert or a recipient by which the owner accepts that."""


def exposed_logins(before: Configuration, after: Configuration) -> Iterator[Report]:
    """Yield an error for each webhook that `after` adds, and whose login anybody on the way could read."""
    known = set(_exposing_urls(before))
    for alert in dict.fromkeys(alert for url, alert in _exposing_urls(after).items() if url not in known):
        remedy = f"use https://; or accept the risk with: attributes {UNENCRYPTED_LOGIN_ATTRIBUTE}=true"
        yield error("risk.exposed-login", f"{alert} would send its login unencrypted", "its recipient is an http:// URL", remedy)


def _exposing_urls(configuration: Configuration) -> dict[str, str]:
    """Return the id of the alert for each URL that gets a login without TLS."""
    found = {}
    for alert in configuration.configuration.iterfind("alerts/alert"):
        for recipient in alert.iterchildren("recipient") if alert.get("path", "").endswith(WEBHOOK_AGENT) else ():
            pairs = (pair for holder in (alert, recipient) for pair in holder.iterfind("instance_attributes/nvpair"))
            given, url = {pair.get("name"): pair.get("value", "") for pair in pairs}, recipient.get("value", "").strip()
            if _exposes_login(url, given.get("token", "")) and not is_true(given.get(UNENCRYPTED_LOGIN_ATTRIBUTE, "")):
                found[url] = alert.get("id", "")
    return found


def _exposes_login(url: str, token: str) -> bool:
    try:
        parts = urlsplit(url)
    except ValueError:
        return False  # The agent sends nothing to such a URL.
    return parts.scheme == "http" and bool(token or parts.password) and not _is_loopback(parts.hostname or "")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
