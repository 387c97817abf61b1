"""Tests each value of every scheduler option, meta-attribute, operation property, rule and constraint on a small cluster.

Each plan must satisfy the plan invariants. If Pacemaker's crm_simulate 2.1 is installed, our whole output must match it,
except for behaviour that newer versions have changed. `PYTHONPATH=. python tests/suite/test_suite_options.py [WORD]` shows the
differences in the cases whose name contains WORD.
"""

from __future__ import annotations

import difflib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.option_table import PROPERTIES_BY_DAEMON
from standfast.base.renamed_options import names_of_option
from standfast.compat.simulation_text import simulation_lines
from standfast.scheduler.plan import compute_plan, unpack
from standfast.scheduler.simulate import Scenario, simulate
from tests.repeats import repeats
from tests.suite.option_cases import NOW_S, PARTS, Cluster, cases
from tests.support.plan_invariants import invariant_violations

TOOL = shutil.which("crm_simulate", path="/usr/sbin:/usr/bin")
# Name prefixes of the cases in which Pacemaker 3.x differs from 2.1 in its decision or its wording.
NEWER = {
    "no-quorum-policy=fence": "'fence' is the new name of 'suicide'",
    "maintenance-mode": "said as 'maintenance', no longer as 'unmanaged'",
    "node maintenance": "said as 'maintenance', no longer as 'unmanaged'",
    "maintenance=true": "said as 'maintenance', no longer as 'unmanaged'",
    "terminate": "another reason is given",
    "node-pending-timeout": "node states with times are new",
    "clone clone-node-max=2": "more than one instance a node makes a clone globally unique",
    "start gave 190": "degraded counts as good for every operation, not only for monitors",
    "stop gave 190": "degraded counts as good for every operation, not only for monitors",
    "op role=nonsense": "an operation with an unknown role is ignored",
    "rsc_defaults, class=ocf": "what a rsc_expression does not name matches anything",
    "date_spec hours=x": "an invalid range does not pass",
    "colocation of role Unpromoted -INFINITY": "limited to a role, it does not keep from the node",
}
META = (
    "priority", "critical", "target-role", "is-managed", "maintenance", "resource-stickiness", "requires", "migration-threshold",
    "failure-timeout", "multiple-active", "allow-migrate", "allow-unhealthy-nodes", "provides", "clone-max", "clone-node-max",
    "clone-min", "globally-unique", "notify", "ordered", "interleave", "promotable", "promoted-max", "promoted-node-max",
    "on-fail", "enabled", "start-delay", "interval-origin", "timeout", "record-pending", "role",
)  # fmt: skip
# These options have no case.
# They need remote nodes, only describe the cluster stack, or are only passed on by the scheduler.
# Pacemaker has no `lone-boot` to compare with, so only the scheduler's own tests cover it.
ELSEWHERE = {
    "fence-remote-without-quorum", "cluster-delay", "batch-limit", "migration-limit", "fencing-timeout", "stonith-timeout",
    "pe-error-series-max", "pe-input-series-max", "pe-warn-series-max", "remove-after-stop", "lone-boot",
}  # fmt: skip


def squeezed(lines: list[str]) -> list[str]:
    """Remove white space, empty lines, and the errors, warnings and notices about the CIB."""
    found = ("".join(line.split()) for line in lines)
    return [line for line in found if line and not line.startswith(("error:", "warning:", "notice:"))]


def original(cluster: Cluster, path: Path) -> list[str]:
    assert TOOL is not None
    path.write_text(cluster.xml())
    environment = {**os.environ, "TZ": "UTC", "LC_ALL": "C"}
    run = subprocess.run([TOOL, "-x", str(path), "-S"], env=environment, capture_output=True, text=True, check=True, timeout=60)
    return squeezed(run.stdout.splitlines())


def ours(cluster: Cluster) -> list[str]:
    return squeezed(simulation_lines(simulate(etree.fromstring(cluster.xml()), Scenario(), NOW_S)))


def difference(name: str, cluster: Cluster, path: Path) -> list[str]:
    lines = difflib.unified_diff(original(cluster, path), ours(cluster), "Pacemaker 2.1", "ours", lineterm="", n=1)
    return [f"== {name}", *found] if (found := list(lines)) else []


@pytest.mark.slow
@pytest.mark.skipif(TOOL is None, reason="Pacemaker's crm_simulate is not installed")
@pytest.mark.parametrize("part", repeats(range(len(PARTS)), quick=1), ids=[part.__name__.strip("_") for part in PARTS])
def test_each_option_value_has_the_same_effect_as_in_pacemaker(part: int, tmp_path: Path) -> None:
    wrong: list[str] = []
    for name, cluster in PARTS[part]().items():
        if not name.startswith(tuple(NEWER)):
            wrong += difference(name, cluster, tmp_path / "cib.xml")
    assert not wrong, "\n".join(wrong[:100])


@pytest.mark.slow
def test_plan_satisfies_the_invariants_for_each_tested_option_value() -> None:
    for name, case in cases().items():
        cluster = unpack(etree.fromstring(case.xml()), NOW_S)
        assert invariant_violations(cluster, compute_plan(cluster).graph) == [], name


def test_every_option_and_meta_attribute_is_covered_by_a_case() -> None:
    text = "".join(case.xml() for case in cases().values())
    words = {*text.split('"')}
    unused = {name for name in PROPERTIES_BY_DAEMON["schedulerd"] if words.isdisjoint(names_of_option(name))}
    assert unused == ELSEWHERE
    assert [name for name in META if name not in words and f" {name}=" not in text] == []


def test_list_of_differences_between_pacemaker_versions_names_only_existing_test_cases() -> None:
    names = list(cases())
    assert [start for start in NEWER if not any(name.startswith(start) for name in names)] == []


if __name__ == "__main__":
    for name, cluster in cases().items():
        if not sys.argv[1:] or sys.argv[1] in name:
            print("\n".join(difference(name, cluster, Path("/tmp/standfast-option-case.xml"))))
