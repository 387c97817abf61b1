"""Hetzner Cloud's floating IPs. An IPv6 floating IP is a /64, which moves as a whole."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from functools import cached_property
from ipaddress import ip_address, ip_network

import hcloud
import requests
from hcloud.floating_ips import FloatingIP
from hcloud.servers import Server

from standfast.clouds.routed_addresses import NOWHERE
from standfast.host.cloud_vendor import is_rfc1918
from standfast.runtime.route_drivers.driver_contract import REQUEST_TIMEOUT_S, ROUTE_TIMEOUT_S, ProviderError
from standfast.runtime.route_drivers.metadata_service import read_metadata

API_URL = "https://api.hetzner.cloud/v1"
POLL_INTERVAL_STEP_S = 0.25
POLL_INTERVAL_S_MAX = 2.0
"""An action is polled less and less often, because each poll counts against the project's 3,600 requests an hour."""


class HetznerFloatingIp:
    """Assigns a floating IP to this server."""

    def __init__(self, ip: str, token: str) -> None:
        self._ip = ip_address(ip)
        self._id: int | None = None
        self._url = os.environ.get("HCLOUD_ENDPOINT", API_URL)  # Hetzner's own command reads the same variable.
        self._client = hcloud.Client(
            token,
            self._url,
            application_name="standfast",
            poll_interval=lambda polls: min(polls * POLL_INTERVAL_STEP_S, POLL_INTERVAL_S_MAX),
            poll_max_retries=int(ROUTE_TIMEOUT_S / POLL_INTERVAL_S_MAX),
            timeout=REQUEST_TIMEOUT_S,
        )
        # The SDK would repeat a request for half a minute, even after the address has left. It has no public switch for that.
        self._client._client._retry_max_retries = 0  # noqa: SLF001

    @cached_property
    def _server_id(self) -> int:
        text = read_metadata("/hetzner/v1/metadata/instance-id")
        if not text.isdecimal():
            raise ProviderError("the metadata service is not Hetzner's")
        return int(text)

    def who_am_i(self) -> str:
        return str(self._server_id)

    def routed_to(self) -> str:
        with self._translated_errors():
            server = self._read_floating_ip().server
        return NOWHERE if server is None else str(server.id)

    def is_off(self, server: str) -> bool:
        with self._translated_errors():
            return bool(self._client.servers.get_by_id(int(server)).status == Server.STATUS_OFF)

    def route_to_me(self) -> None:
        floating_ips, server = self._client.floating_ips, Server(self._server_id)
        with self._translated_errors():
            floating_ip = FloatingIP(self._id or self._read_floating_ip().id)
            try:
                action = floating_ips.assign(floating_ip, server)
            except hcloud.APIException as refusal:
                # The API reference lists this error for an address that is still assigned to another server.
                if refusal.code != "floating_ip_assigned":
                    raise
                floating_ips.unassign(floating_ip).wait_until_finished()
                action = floating_ips.assign(floating_ip, server)
            action.wait_until_finished()

    def _read_floating_ip(self) -> FloatingIP:
        if self._id is not None:
            return self._client.floating_ips.get_by_id(self._id)
        for floating_ip in self._client.floating_ips.get_all():
            if self._ip in ip_network(floating_ip.ip, strict=False):
                self._id = floating_ip.id
                return floating_ip
        if is_rfc1918(self._ip):
            raise ProviderError(f"{self._ip} is not a floating IP, and this driver does not move a private network's alias IP")
        raise ProviderError(f"{self._ip} is not a floating IP of the token's project")

    @contextlib.contextmanager
    def _translated_errors(self) -> Iterator[None]:
        try:
            yield
        except hcloud.APIException as refusal:
            if refusal.code == "not_found":
                self._id = None
            raise ProviderError(f"{refusal.message} ({refusal.code})") from None
        except hcloud.actions.ActionException as failure:
            cause = (failure.action.error or {}).get("message", "it has not finished in time")
            raise ProviderError(f"the action {failure.action.command} has failed: {cause}") from None
        except requests.RequestException as fault:
            raise ProviderError(f"{self._url} does not answer ({type(fault).__name__})") from None
