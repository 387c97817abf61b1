"""A rejected API certificate is reported with the reason, and the suggested remedy works."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import HttpFault
from standfast.openstack.wanted_addresses import DesiredAddress
from standfast.shell.hosts.openstack_commands import reconcile_cloud_state
from tests.openstack.faulty_api import FaultyApi
from tests.openstack.os_lab import VIP, OpenStackLab, Session
from tests.openstack.os_tls import certificates

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]


def test_expired_api_certificate_is_reported_and_requests_work_after_its_renewal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trusted, shown = certificates(tmp_path)
    with FaultyApi(int(os.environ["OPENSTACK_BASE_PORT"]) + 1, shown) as api:
        settings = f"clouds:\n  tls:\n    auth_type: none\n    network_endpoint_override: https://127.0.0.1:{api.port}\n"
        (tmp_path / "clouds.yaml").write_text(f"{settings}    cacert: {trusted}\n")
        monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(tmp_path / "clouds.yaml"))
        api.break_down("certificate")
        (reply,) = Session("tls").ask((neutron_api.list_neutron_collection_request("extensions"),))
        assert reply.fault is HttpFault.TLS
        assert "expired" in reply.detail
        # The server records the attempt when its side of the handshake ends, which may be after the client's side.
        over = time.monotonic() + 10
        while not api.requests and time.monotonic() < over:
            time.sleep(0.01)
        assert [method for _, method, _ in api.requests] == ["TLS"], "nothing was sent to whoever that is"
        api.break_down("")
        (reply,) = Session("tls").ask((neutron_api.list_neutron_collection_request("extensions"),))
        assert reply.status == 401, "the service was asked, without a token here"


def test_untrusted_keystone_certificate_is_reported_with_the_cacert_remedy(
    cloud: OpenStackLab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trusted, shown = certificates(tmp_path)
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    text = Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_text()
    wanted = cloud.desired(DesiredAddress(VIP), is_whole=False)
    settings = tmp_path / "clouds.yaml"
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(settings))
    with FaultyApi(base, shown) as keystone:
        secured = text.replace(f"http://127.0.0.1:{base}/v3", f"https://127.0.0.1:{keystone.port}/v3")
        settings.write_text(secured)
        (told,) = reconcile_cloud_state(Session("lab-owner"), wanted).troubles
        assert told.why == f"the certificate of 127.0.0.1:{keystone.port} is not accepted: unable to get local issuer certificate"
        assert "cacert: FILE" in told.remedy
        settings.write_text(secured.replace("  lab-owner:\n", f"  lab-owner:\n    cacert: {trusted}\n"))
        assert reconcile_cloud_state(Session("lab-owner"), wanted).is_successful
