"""Tests the packages in dist/ on hosts with a real systemd. `./run package --try` builds them, and then calls this.

    python -m tests.packages [-j N] [RELEASE...] [PART...]

Without names, the parts run on this machine's Debian release, and those that depend on the release also on Debian 13. `-j` runs
that many parts at the same time. The exit code is 1 if a step fails. The tests need root, mmdebstrap and a network connection.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import product

from tests.packages import (
    try_ansible,
    try_diskless_sbd,
    try_first_service,
    try_guest,
    try_image,
    try_install,
    try_keepalived,
    try_keepalived_twins,
    try_migration,
    try_packages,
    try_pcs,
    try_procedures,
    try_recoveries,
    try_rpm,
    try_services,
    try_web_page,
)
from tests.packages.systems import DIST, OWN_RELEASE, ROLLING_COMMITS, say

RELEASES = tuple(dict.fromkeys((OWN_RELEASE, "trixie")))
PARTS = {
    "migration": try_migration.try_migration,
    "interrupted": try_migration.try_interrupted_migration,
    "diskless": try_diskless_sbd.try_diskless_sbd,
    "memory": try_migration.try_memory,
    "pcs": try_pcs.try_clusters_from_scratch,
    "pcs-night": try_pcs.try_nights,
    "qdevice": try_pcs.try_quorum_device,
    "upgrades": try_packages.try_upgrades,
    **{commit: partial(try_packages.try_rolling_upgrade, commit) for commit in ROLLING_COMMITS},
    "engine": try_packages.try_engine,
    "removal": try_packages.try_removal,
    "keepalived": try_keepalived.try_keepalived,
    "keepalived-stays": try_keepalived.try_beside_keepalived,
    **{name: partial(try_keepalived_twins.try_twins, site) for name, site in try_keepalived_twins.SITES_BY_PART.items()},
    "service": try_first_service.try_first_service,
    "page": try_web_page.try_web_page,
    **{
        name: partial(try_procedures.try_procedures, kind, steps)
        for module, kind in ((try_procedures, try_procedures.Procedures), (try_recoveries, try_recoveries.Recoveries))
        for name, steps in module.STEPS_BY_PART.items()
    },
    "upgrade-night": try_procedures.try_upgrade_and_downgrade,
    "units": try_services.try_unit_shapes,
    **{name: partial(try_services.try_services, services) for name, services in try_services.SERVICES_BY_PART.items()},
    "scripts": partial(try_services.try_services, (try_services.NGINX, try_services.HAPROXY), has_own_scripts=True),
    "guest": try_guest.try_guest,
    "pip": try_install.try_pip,
    "install": try_install.try_run_install,
    "ansible": try_ansible.try_ansible,
    "ansible-last-release": partial(try_ansible.try_older_release, ROLLING_COMMITS[-1]),
    "lint": try_packages.try_lintian,
    "image": try_image.try_image,
    "rpm": try_rpm.try_rpm_migration,
    "rpm-ansible": try_rpm.try_rpm_ansible,
    "rpmlint": try_rpm.try_rpmlint,
}
"""Each function takes a Debian release, and returns how many of its steps failed."""

IMPOSSIBLE_RUNS = tuple((release, part) for release in RELEASES[1:] for part in PARTS if part.startswith("rpm"))
"""RPMs fit only this machine's Python."""

MEASUREMENTS = ("memory",)
"""These parts run only if they are named, because other parts would falsify their figures."""

PARTS_FOR_ONE_RELEASE = (
    *("backup", "operations", "new-key", "nodes", "third-node", "nodelist", "unloaded", "secrets", "lone-boot", "undo"),
    *("witness", "lost-witness", "old-data", "witness-backup", "witness-upkeep", "etcd-secrets", "certificates-everywhere"),
    *("upgrade-night", "keepalived-stays", "ansible-last-release", *ROLLING_COMMITS[:-1]),
)
"""These parts test Standfast's own procedures, with programs of the distribution that other parts use on each release.

They run on a further release only if both the part and the release are named.
"""


def chosen_runs(names: list[str]) -> list[tuple[str, str]]:
    """Return the release and the part of each run that the names on the command line ask for."""
    named_releases = [name for name in names if name in RELEASES]
    named_parts = [name for name in names if name in PARTS]
    parts = named_parts or [part for part in PARTS if part not in MEASUREMENTS]
    left_out = set(IMPOSSIBLE_RUNS)
    if not (named_releases and named_parts):
        left_out.update(product(RELEASES[1:], PARTS_FOR_ONE_RELEASE))
    return [(release, part) for part in parts for release in named_releases or RELEASES if (release, part) not in left_out]


def passes_in_own_process(run: tuple[str, str]) -> bool:
    """Run one part on one release, and print its output in one piece."""
    command = [sys.executable, "-m", "tests.packages", *run]
    done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    say(done.stdout.rstrip())
    return done.returncode == 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run package --try")
    parser.add_argument("-j", type=int, default=2, metavar="N", help="how many parts run at the same time (2)")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join((*RELEASES, *PARTS)))
    options = parser.parse_args()
    if unknown := [name for name in options.names if name not in (*RELEASES, *PARTS)]:
        parser.error(f"{unknown[0]} is none of: {', '.join((*RELEASES, *PARTS))}")
    if not list(DIST.glob("*.deb")):
        parser.error("there are no packages in dist/: ./run package builds them")

    runs = chosen_runs(options.names)
    if not runs:
        parser.error("that part does not exist for that release")
    if len(runs) == 1:
        release, part = runs[0]
        say(f"---- {part} on {release}")
        return 1 if PARTS[part](release) else 0

    with ThreadPoolExecutor(max(1, options.j)) as pool:
        results = list(pool.map(passes_in_own_process, runs))
    say(f"{sum(results)} of {len(runs)} parts passed")
    for run, has_passed in zip(runs, results, strict=True):
        if not has_passed:
            say(f"failed: ./run package --try {' '.join(run)}")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
