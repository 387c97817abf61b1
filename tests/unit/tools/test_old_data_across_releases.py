"""What the rule old-data=wait means for a cluster from Pacemaker, for an unfinished upgrade and for a downgrade."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.report import Severity
from standfast.config.parse_corosync_conf import parse_config
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.witness import outdated_witness
from standfast.diagnosis.lone_boot_advice import lone_boot_warning
from standfast.diagnosis.migration_check import MigrationCheckInput, check_settings_for_older_release
from standfast.engine.embedded.witness_memory import WITNESS_NOTE_FILE
from standfast.tools.migrate.downgrade import reset_engine_state
from tests.support.old_data_cibs import ADDRESS, DATABASE, SERVICE, cib_of_b, meta

NOW_S = 1_800_000_000
CONFIG = parse_config(
    b"""totem {\nversion: 2\n}\nquorum {\nprovider: corosync_votequorum\n}\nnodelist {
    node {\nname: a\nnodeid: 1\nring0_addr: 192.0.2.1\n}
    node {\nname: b\nnodeid: 2\nring0_addr: 192.0.2.2\n}
    node {\nname: third\nnodeid: 3\nring0_addr: 192.0.2.3\nwitness: yes\n}\n}\n""",
    "corosync.conf",
)


@pytest.mark.parametrize(
    ("resources", "lone_boot", "is_warned"),
    [
        (DATABASE.format(""), "wait", True),
        (SERVICE.format(""), "wait", True),
        (DATABASE.format(meta("old-data", "start")), "wait", False),
        (DATABASE.format(meta("old-data", "wait")), "wait", False),
        (DATABASE.format(""), "serve", False),
        (ADDRESS, "wait", False),
    ],
)
def test_cluster_from_pacemaker_is_warned_until_its_owner_chooses(resources: str, lone_boot: str, *, is_warned: bool) -> None:
    report = lone_boot_warning(CONFIG, cib_of_b(resources, lone_boot=lone_boot))
    assert (report and report.remedy) == ("crm configure rsc_defaults old-data=wait" if is_warned else None)


@pytest.mark.parametrize(
    ("resources", "levels", "remedies"),
    [
        (DATABASE.format(""), (7, 7, 6), ["upgrade Standfast on third"]),
        (DATABASE.format(""), (7, 7, 7), []),
        (DATABASE.format(""), (7, 6, 6), []),
        (ADDRESS, (7, 7, 6), []),
    ],
)
def test_witness_that_the_upgrade_has_left_out_is_reported(resources: str, levels: tuple[int, ...], remedies: list[str]) -> None:
    peers = [
        {"node": number, "name": name, "member": True, "is_witness": name == "third", "level": level}
        for number, (name, level) in enumerate(zip(("a", "b", "third"), levels, strict=True), 1)
    ]
    facts = Facts({"now_s": NOW_S}, {"peers": peers}, lambda: cib_of_b(resources))  # type: ignore[typeddict-item]
    assert [each.advice.first for each in outdated_witness(facts)] == remedies


@pytest.mark.parametrize(
    ("resources", "release", "said"),
    [
        (DATABASE.format(meta("old-data", "wait")), "0.8.0", [(Severity.ERROR, "crm resource meta db-clone delete old-data")]),
        (DATABASE.format(meta("old-data", "wait")), "0.9.0", []),
        (DATABASE.format(meta("old-data", "start")), "0.8.0", []),
        (DATABASE.format(""), "0.8.0", [(Severity.WARNING, "")]),
    ],
)
def test_downgrade_says_that_the_guard_ends(resources: str, release: str, said: list[tuple[Severity, str]]) -> None:
    facts = MigrationCheckInput(cib_of_b(resources), CONFIG, NOW_S, lambda *_: True)
    reports = check_settings_for_older_release(facts, [f"standfast_{release}_amd64.deb"])
    assert [(each.severity, each.remedy) for each in reports] == said


def test_downgrade_deletes_the_note_that_an_older_witness_would_not_update(tmp_path: Path) -> None:
    (tmp_path / WITNESS_NOTE_FILE).write_bytes(b"note")
    reset_engine_state(tmp_path)
    assert not (tmp_path / WITNESS_NOTE_FILE).exists()
