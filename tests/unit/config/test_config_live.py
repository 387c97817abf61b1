"""Tests which corosync.conf changes apply live, which need a restart, and which settings must match on all nodes."""

from __future__ import annotations

import re

import pytest

from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import changed_setting_names, config_after_reload, setting_digests
from standfast.config.parse_corosync_conf import parse_config

FILE = """totem {
    version: 2
    cluster_name: test
    transport: udpu
    token: 1000
}
nodelist {
    node {
        ring0_addr: 10.0.0.1
        nodeid: 1
    }
    node {
        ring0_addr: 10.0.0.2
        nodeid: 2
    }
}
quorum {
    provider: corosync_votequorum
    expected_votes: 2
}
logging {
    debug: off
}
"""


def read(text: str) -> ClusterConfig:
    return parse_config(text.encode(), "corosync.conf", lambda name, _: name)


@pytest.mark.parametrize(
    ("old", "new", "live", "later"),
    [
        ("token: 1000", "token: 1500", ("totem.token",), ()),
        ("debug: off", "debug: on", ("logging.target",), ()),
        ("expected_votes: 2", "expected_votes: 3", ("quorum.expected_votes",), ()),
        ("expected_votes: 2", "two_node: 1", ("quorum.expected_votes",), ("quorum.two_node", "quorum.wait_for_all")),
        ("10.0.0.2", "10.0.0.3", (), ("nodelist.node 2.addresses",)),
        ("version: 2", "version: 2\n    config_version: 9", (), ()),
        ("token: 1000", "token: 1000\n    # said twice", (), ()),
    ],
)
def test_changed_settings_are_classified_as_live_or_needing_a_restart(
    old: str, new: str, live: tuple[str, ...], later: tuple[str, ...]
) -> None:
    force, wanted = read(FILE), read(FILE.replace(old, new, 1))
    assert changed_setting_names(force, wanted) == (live, later)
    assert changed_setting_names(config_after_reload(force, wanted), wanted) == ((), later)


@pytest.mark.parametrize("is_relisted", [True, False])
def test_added_link_and_its_addresses_take_effect_only_after_a_restart(*, is_relisted: bool) -> None:
    force = read(FILE)
    wanted = read(re.sub("nodeid: ([12])", r"nodeid: \1\n ring1_addr: 10.0.1.\1", FILE))
    now = config_after_reload(force, wanted, is_relisted=is_relisted)
    assert [now.port(link) for node in now.nodelist for link, _ in node.addresses] == [5405, 5405]
    waiting = ("nodelist.node 1.addresses", "nodelist.node 2.addresses", "totem.links")
    assert changed_setting_names(now, wanted, is_relisted=is_relisted) == ((), waiting)


def test_reload_can_add_or_remove_qnetd_but_changing_its_address_needs_a_restart() -> None:
    device = "device {\nmodel: net\nnet {\nhost: 10.0.0.9\n}\n}"
    pair, with_device, moved = (
        read(FILE.replace("expected_votes: 2", text)) for text in ("two_node: 1", device, device.replace(".9", ".8"))
    )
    for force, wanted in ((pair, with_device), (with_device, pair)):
        assert changed_setting_names(force, wanted, is_relisted=True)[1] == ()
        assert config_after_reload(force, wanted, is_relisted=True).quorum == wanted.quorum
        assert config_after_reload(force, wanted).quorum == force.quorum
    assert changed_setting_names(with_device, moved, is_relisted=True) == ((), ("quorum.device",))
    assert config_after_reload(with_device, moved, is_relisted=True).quorum == with_device.quorum


def test_config_checksums_change_with_the_token_timeout_but_not_with_logging() -> None:
    assert setting_digests(read(FILE)) == setting_digests(read(FILE.replace("debug: off", "debug: on")))
    one, two = dict(setting_digests(read(FILE))), dict(setting_digests(read(FILE.replace("token: 1000", "token: 1500"))))
    assert [name for name in one if one[name] != two[name]] == ["totem.token"]


def test_setting_digests_do_not_disclose_the_inline_totem_key() -> None:
    secret = "s" * 200
    shown = setting_digests(read(FILE.replace("version: 2", f"version: 2\n    key: {secret}")))
    assert secret not in repr(shown)
    assert dict(shown)["totem.key"] < 1 << 64
