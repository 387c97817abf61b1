"""A standby that cannot overhear the clients of a failover IP says so."""

import asyncio
import contextlib
import errno
import os

from standfast.agents.ip.ip_effects import Interface
from standfast.runtime.keeper import packet_sockets
from standfast.runtime.keeper.client_requests import ClientRequestListener


def test_lasting_failure_to_listen_is_logged_once_for_each_interface(monkeypatch):
    def refuse(*_arguments):
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    monkeypatch.setattr(packet_sockets, "open_packet_socket", refuse)
    reports = []
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        listener = ClientRequestListener(loop, lambda _client: None, reports.append)
        for index in (0, 1, 0, 1):
            listener.listen(Interface(f"eth{index}", index + 2, bytes(6), is_up=True, carrier=True), ("192.0.2.100",))

    assert [report.what for report in reports] == [
        "cannot listen for the clients of failover IPs on eth0",
        "cannot listen for the clients of failover IPs on eth1",
    ]
    assert "Too many open files" in reports[0].why
