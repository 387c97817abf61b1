"""Tests for parsing /etc/default/sbd and /etc/sysconfig/sbd, including SBD_OPTS."""

from __future__ import annotations

import pytest

from standfast.base.report import Refused
from standfast.config.service_defaults import SbdSettings, parse_sbd_settings

DEBIAN = """# SBD_DEVICE="" is the default
#SBD_DEVICE=""
SBD_PACEMAKER=yes
SBD_STARTMODE=always
SBD_DELAY_START=no
SBD_WATCHDOG_DEV=/dev/watchdog
SBD_WATCHDOG_TIMEOUT=5
SBD_TIMEOUT_ACTION=flush,reboot
SBD_MOVE_TO_ROOT_CGROUP=auto
SBD_SYNC_RESOURCE_STARTUP=yes
SBD_OPTS=
"""


def test_debians_default_sbd_file_gives_the_default_settings() -> None:
    assert parse_sbd_settings(DEBIAN) == parse_sbd_settings("") == SbdSettings()


@pytest.mark.parametrize("value", ['"/dev/a; /dev/b;/dev/c"', "'/dev/a;/dev/b ; /dev/c;'", "/dev/a;/dev/b;/dev/c  "])
def test_sbd_device_list_is_parsed_with_quotes_and_spaces(value: str) -> None:
    assert parse_sbd_settings(f"SBD_DEVICE={value}\n").devices == ("/dev/a", "/dev/b", "/dev/c")


def test_each_variable_in_the_sbd_file_is_parsed_into_the_matching_setting() -> None:
    text = """SBD_PACEMAKER=no\nSBD_STARTMODE="clean"\nSBD_DELAY_START=41\nSBD_WATCHDOG_DEV=/dev/watchdog1
SBD_WATCHDOG_TIMEOUT=15s\nSBD_TIMEOUT_ACTION=noflush,crashdump\nSBD_PIDFILE=/run/own.pid\n"""
    assert parse_sbd_settings(text) == SbdSettings(
        asks_cluster=False,
        starts_clean_only=True,
        start_delay_s=41,
        watchdog_device="/dev/watchdog1",
        watchdog_timeout_s=15,
        flushes=False,
        action="crashdump",
        pid_file="/run/own.pid",
    )


@pytest.mark.parametrize("line", ["SBD_WATCHDOG=no", "SBD_WATCHDOG_DEV=/dev/null", 'SBD_OPTS="-W -W"', "SBD_OPTS=-WW"])
def test_disabling_the_watchdog_gives_an_empty_watchdog_device(line: str) -> None:
    assert parse_sbd_settings(line).watchdog_device == ""


def test_options_in_sbd_opts_override_the_other_variables_of_the_sbd_file() -> None:
    text = 'SBD_DEVICE=/dev/a\nSBD_OPTS="-W -n Alpha -d /dev/b -d /dev/c -w /dev/v -P -P -C 60 -r off -T -z"\n'
    assert parse_sbd_settings(text) == SbdSettings(
        devices=("/dev/b", "/dev/c"),
        node_name="Alpha",
        watchdog_device="/dev/v",
        asks_cluster=False,
        crashdump_timeout_s=60,
        action="off",
        sets_watchdog_timeout=False,
        cluster_decides_first=True,
    )


def test_sbd_delay_start_yes_selects_the_automatic_delay() -> None:
    assert parse_sbd_settings("SBD_DELAY_START=yes").start_delay_s == -1


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("SBD_DEVICE=sdb", "sdb in /etc/default/sbd is not a disk"),
        ("SBD_DEVICE=/a;/b;/c;/d", "names 4 disks, sbd takes 3"),
        ("SBD_TIMEOUT_ACTION=panic", "panic in /etc/default/sbd is not an action"),
        ("SBD_OPTS=-Q", "SBD_OPTS of /etc/default/sbd cannot be read: option -Q not recognized"),
        ("SBD_OPTS='-I soon'", "-I soon in SBD_OPTS"),
    ],
)
def test_invalid_sbd_setting_is_rejected_with_its_name_and_a_remedy(line: str, said: str) -> None:
    with pytest.raises(Refused) as refused:
        parse_sbd_settings(line)
    assert said in refused.value.reports[0].what
    assert refused.value.reports[0].remedy
