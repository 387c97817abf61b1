"""A fake drbdadm and drbdsetup for a kernel without the DRBD module, as far as ocf:linbit:drbd and crm-fence-peer.9.sh need.

It models the resource r0 on two hosts, without any data. It tracks which host is Primary, whether the hosts are connected, and
which host wrote while disconnected.

As with `fencing resource-and-stonith` (drbd.conf(5)), a Primary that loses its peer does not write until its fence-peer
handler has succeeded. A host that receives the writes it missed calls the after-resync-target handler. If both hosts wrote
while disconnected, that is a split brain, and they do not reconnect.

The state of both kernels is in a file next to this script, which both hosts see. The hosts are connected while ping succeeds.
They notice a change only when a command reads the state.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parent
DEVICE = Path("/run/drbd0")
REFUSED, NO_GOOD_DATA = 11, 17
"""Exit codes of drbdadm when the kernel refuses a change of state."""
FENCED = (4, 5, 7)
"""Exit codes of the fence-peer handler that mean that the peer is outdated."""
QUIET: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
Kernel = dict[str, Any]


@contextlib.contextmanager
def kernels() -> Iterator[tuple[Kernel, Kernel]]:
    """Yield the DRBD state of this host and of its peer, updated for the current state of the link. Save both afterwards."""
    with (FOLDER / "drbd.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        both = json.loads((FOLDER / "drbd.json").read_text())
        mine = both[os.uname().nodename]
        other = next(kernel for kernel in both.values() if kernel is not mine)
        meet(mine, other)
        yield mine, other
        (FOLDER / "drbd.json.new").write_text(json.dumps(both))
        (FOLDER / "drbd.json.new").rename(FOLDER / "drbd.json")


def meet(mine: Kernel, other: Kernel) -> None:
    """Connect to the peer if possible. Start the handler that a resync or the loss of the peer triggers."""
    could = mine["up"] and other["up"] and not mine["split_brain"] and not other["split_brain"] and hears(other["name"])
    if could and mine["wrote_alone"] and other["wrote_alone"]:
        mine["split_brain"] = other["split_brain"] = True
        could = False
    if could:
        resync(source=mine, target=other)
        resync(source=other, target=mine)
    elif mine["connected"] and mine["role"] == "Primary":
        begin("fence-peer")
    mine["connected"] = could
    if could and mine["was_resynced"]:
        mine["was_resynced"] = False
        begin("after-resync-target")


def resync(source: Kernel, target: Kernel) -> None:
    """Give `target` the writes that it has missed.

    Either host may be the first to notice the connection, but only the target can start its handler. So the resync is recorded.
    """
    if source["wrote_alone"]:
        source["wrote_alone"] = False
        target["was_resynced"] = True
    target["disk"] = "UpToDate"


def hears(name: str) -> bool:
    """Return True if the host `name` answers a ping."""
    return subprocess.run(["ping", "-qc1", "-W1", name], capture_output=True, check=False).returncode == 0


def begin(which: str) -> None:
    """Start the handler `which` in the background, because the real kernel continues while a handler runs."""
    subprocess.Popen([sys.executable, "-SE", __file__, which], start_new_session=True, **QUIET)


def status() -> list[str]:
    """Return the output of `drbdsetup events2 --now`."""
    with kernels() as (mine, other):
        if not mine["up"]:
            return ["exists -"]
        peer = f"name:r0 peer-node-id:{other['id']} conn-name:{other['name']}"
        link, role, disk = (
            ("Connected", other["role"], other["disk"]) if mine["connected"] else ("Connecting", "Unknown", "DUnknown")
        )
        return [
            f"exists resource name:r0 role:{mine['role']} suspended:no",
            f"exists connection {peer} connection:{link} role:{role}",
            f"exists device name:r0 volume:0 minor:0 disk:{mine['disk']} client:no quorum:yes",
            f"exists peer-device {peer} volume:0 peer-disk:{disk} peer-client:no",
            "exists -",
        ]


def handler(which: str) -> int:
    """Run the script that drbd.conf names for fence-peer or unfence-peer, and return its exit code."""
    with kernels() as (mine, other):
        ids = {f"DRBD_NODE_ID_{kernel['id']}": kernel["name"] for kernel in (mine, other)}
        good = sum(1 << kernel["id"] for kernel in (mine, other) if kernel is mine or mine["connected"])
    told = {
        "DRBD_RESOURCE": "r0",
        "DRBD_MY_NODE_ID": str(mine["id"]),
        "UP_TO_DATE_NODES": f"0x{good:08X}",
        "DRBD_VOLUME": "0",
        **ids,
    }
    done = subprocess.run([f"/usr/lib/drbd/{which}.9.sh"], env={**os.environ, **told}, capture_output=True, check=False)
    with (FOLDER / "drbd.log").open("a") as log:
        log.write(f"{mine['name']}: {which}: {done.returncode}\n")
    return done.returncode


def primary() -> int:
    """Promote this host, and return the exit code of drbdadm.

    Refuse if the connected peer is Primary. A disconnected host is promoted only after the handler has fenced the peer.
    """
    with kernels() as (mine, other):
        if mine["connected"] and other["role"] == "Primary":
            print("State change failed: (-1) Multiple primaries not allowed by config", file=sys.stderr)
            return REFUSED
        alone = not mine["connected"]
        if mine["disk"] != "UpToDate":
            return NO_GOOD_DATA
    if alone and not fence():
        return NO_GOOD_DATA
    change(role="Primary")
    return 0


def fence() -> bool:
    """Run the fence-peer handler, and return True if this host may now write without its peer."""
    if fenced := handler("crm-fence-peer") in FENCED:
        change(wrote_alone=True)
    return fenced


def change(**values: object) -> None:
    """Update fields of this host's DRBD state."""
    with kernels() as (mine, _):
        mine.update(values)


def main(words: list[str]) -> int:
    """Run a command line of drbdadm or drbdsetup, and return its exit code."""
    verb = next((word for word in words if word in VERBS), "")
    if "--version" in words:
        print("DRBDADM_VERSION_CODE=0x091600\nDRBD_KERNEL_VERSION_CODE=0x090200")
    elif verb == "sh-dev":
        print(DEVICE)
    elif verb == "events2":
        print("\n".join(status()))
    elif verb == "new-minor":
        if not DEVICE.exists():
            os.mknod(DEVICE, 0o60600, os.makedev(147, 0))
        change(up=True, role="Secondary")
    elif verb == "primary":
        return primary()
    elif verb == "secondary":
        change(role="Secondary")
    elif verb == "down":
        change(up=False, role="Secondary")
        DEVICE.unlink(missing_ok=True)
    elif verb == "fence-peer":
        return 0 if fence() else 1
    elif verb in ("unfence-peer", "after-resync-target"):
        return handler("crm-unfence-peer")
    elif verb == "outdate":
        change(disk="Outdated")
    elif verb == "connect":  # with --discard-my-data, an administrator resolves a split brain
        change(split_brain=False, wrote_alone=False)
    return 0


VERBS = {
    *("sh-dev", "events2", "new-minor", "primary", "secondary", "down", "outdate", "connect"),
    *("fence-peer", "unfence-peer", "after-resync-target"),
}
"""The verbs that this fake implements. All others, such as adjust, check-resize and wait-connect-resource, do nothing."""

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
