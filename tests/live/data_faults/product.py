"""Prepares the disk that the hosts boot: Debian with the databases, the packages, and the source under test on top of them.

Each part is a layer of an overlay file system, and is cached in build/. The packages only contribute the libraries, the
launchers of the commands and the users. So a change of the source costs one compilation, and no build of the packages.
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.packages import systems

ROOT = systems.PACKAGING.parent
GUIDE = "docs/databases.md"
SOURCE = ("src/standfast", "packaging/ocf", "packaging/systemd")

_INSTALL_PACKAGES = """
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get install -y /tmp/*.deb
rm /usr/sbin/policy-rc.d /tmp/*.deb
# These units would change this machine's kernel, or only cost time at each boot.
systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load systemd-pstore systemd-timesyncd getty.target \\
  e2scrub_reap ldconfig systemd-journal-catalog-update systemd-update-done networking cron
"""
_INSTALL_SERVER = """
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get install -y {name}
rm /usr/sbin/policy-rc.d; systemctl disable {name}
"""
_INSTALL_SOURCE = """
cd /tmp; tar -xf source.tar
packages=$(echo /usr/lib/standfast/lib/python3*/site-packages)
rm -r "$packages/standfast"; cp -r src/standfast "$packages"
python3 -m compileall -qq -x '/standfast/(lab|clouds)/' "$packages/standfast"
cp -r packaging/ocf/. /usr/lib/ocf/resource.d/standfast
cp packaging/systemd/* /lib/systemd/system
rm -r source.tar src packaging
"""


@dataclass(frozen=True, slots=True)
class Product:
    """One version of Standfast, ready to boot."""

    name: str
    """The abbreviated commit. It ends in "+" if the working tree differs from it."""
    layers: tuple[Path, ...]
    """The layers of the disk, from the top."""
    guide: str
    """The text of this version's docs/databases.md."""


def prepare(commit: str = "", release: str = systems.OWN_RELEASE, other_servers: Sequence[str] = ()) -> Product:
    """Return the product of a commit, or of the working tree, on a Debian release. Raise RuntimeError if a step fails.

    `other_servers` are packages to install beside the databases. Each must have a unit of its own name.
    """
    if commit:
        name = _output("git", "rev-parse", "--short=8", f"{commit}^{{commit}}").decode().strip()
        guide = _output("git", "show", f"{commit}:{GUIDE}").decode()
        source = _output("git", "archive", commit, *SOURCE)
    else:
        name = _output("git", "describe", "--always", "--abbrev=8", "--dirty=+", "--exclude=*").decode().strip()
        guide = (ROOT / GUIDE).read_text()
        source = _output("tar", "-c", "--sort=name", "--mtime=@0", "--exclude=__pycache__", *SOURCE)
    debs = {deb.name: deb.read_bytes() for deb in sorted(systems.packages_for(release).glob("*.deb"))}
    if not debs:
        raise RuntimeError("dist/ has no packages: ./run package --deb")
    layers = [systems.system(release, "databases")]
    layers.insert(0, _layer(layers, _INSTALL_PACKAGES, debs))
    for server in other_servers:
        layers.insert(0, _layer(layers, _INSTALL_SERVER.format(name=server), {}))
    layers.insert(0, _layer(layers, _INSTALL_SOURCE, {"source.tar": source}))
    return Product(name, tuple(layers), guide)


def released(commit: str) -> Product:
    """Return an earlier release as its own packages install it. Raise RuntimeError if a step fails."""
    debs = {deb.name: deb.read_bytes() for deb in sorted(systems.released_packages(commit, systems.OWN_RELEASE).glob("*.deb"))}
    system = systems.system(systems.OWN_RELEASE, "databases")
    return Product(
        commit, (_layer([system], _INSTALL_PACKAGES, debs), system), _output("git", "show", f"{commit}:{GUIDE}").decode()
    )


def mount(layers: Sequence[Path], changes: Path, root: Path, *, is_durable: bool = False) -> None:
    """Mount the layers at `root`. What is written there goes into the folder `changes`. Only `is_durable` lets fsync(2) work."""
    work = changes.with_name(f"{changes.name}.work") if is_durable else root.with_name(f"{root.name}.work")
    for folder in (changes, work, root):
        folder.mkdir(parents=True, exist_ok=True)
    options = f"lowerdir={':'.join(map(str, layers))},upperdir={changes},workdir={work},redirect_dir=on"
    options += "" if is_durable else ",volatile"
    systems.run_quietly("mount", "-t", "overlay", "-o", options, "overlay", root)


def _layer(below: Sequence[Path], script: str, files: Mapping[str, bytes]) -> Path:
    """Return the layer that a shell script makes on top of others. The script finds `files` in /tmp."""
    recipes_below = "".join(Path(f"{layer}.recipe").read_text() for layer in below)
    recipe = hashlib.sha256(b"".join([recipes_below.encode(), script.encode(), *files.values()])).hexdigest()
    layer = systems.BUILD / "hosts" / f"layer-{recipe[:12]}"

    def make() -> None:
        folder = Path(tempfile.mkdtemp(dir=layer.parent))
        mount(below, layer, root := folder / "root")
        try:
            for name, content in files.items():
                (root / "tmp" / name).write_bytes(content)
            systems.run_in_system(root, script)
        finally:
            systems.run_quietly("umount", "--lazy", root)
            shutil.rmtree(folder)

    return systems.cached(layer, recipe, make)


def _output(*command: str) -> bytes:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {done.stderr.decode().strip()}")
    return done.stdout
