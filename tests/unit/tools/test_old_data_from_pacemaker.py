"""What the rule old-data=wait means for a cluster from Pacemaker."""

from __future__ import annotations

import pytest

from standfast.config.parse_corosync_conf import parse_config
from standfast.diagnosis.lone_boot_advice import lone_boot_warning
from tests.support.old_data_cibs import ADDRESS, DATABASE, SERVICE, cib_of_b, meta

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
