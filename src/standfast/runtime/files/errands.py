"""Does for another node what `crm` would otherwise do over SSH. There is a fixed list of errands, and no shell."""

from __future__ import annotations

import asyncio
import hashlib
import os
import stat
import sys
import time
from collections.abc import Iterable
from pathlib import Path

from standfast.base.declared_files import is_within
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.config.parse_corosync_conf import parse_config
from standfast.files import messages
from standfast.files.messages import COPIED_BYTES_MAX, PIECE_BYTES, Answer
from standfast.files.versions import Entry, Kind
from standfast.host.atomic_file import write_file
from standfast.host.file_tree import TreeFault
from standfast.host.host_interfaces import local_source_address, resolve_host_name
from standfast.host.node_channel import Channel
from standfast.runtime.files.declared_path import DISK_FAULTS, DeclaredPath, describe
from standfast.runtime.files.local_requests import name_within
from standfast.runtime.node_start import NodePaths

ERRAND_TIMEOUT_S = 600.0
_KERNEL_FOLDERS = ("/proc", "/sys", "/dev")
_RUN_MAIN = "import importlib, sys; sys.exit(importlib.import_module(sys.argv.pop(1)).main())"


async def run_errand(channel: Channel, errand: messages.Errand, declared: Iterable[DeclaredPath], paths: NodePaths) -> None:
    """Send the errand's output and result. Raise OSError if the connection fails."""
    async with asyncio.timeout(ERRAND_TIMEOUT_S):
        if isinstance(errand, messages.ReadLog):
            since = ("--since", str(errand.since_s)) if errand.since_s else ()
            await _send_output_of(channel, paths, "standfast.shell.main", "history", "log", *since)
        elif isinstance(errand, messages.TryThirdVote):
            place = f"--cloud={errand.cloud}", f"--network={errand.network}"
            await _send_output_of(channel, paths, "standfast.shell.main", "openstack", "third-vote", "try", "--here", *place)
        elif isinstance(errand, messages.ReadThirdVote):
            await _send_output_of(channel, paths, "standfast.shell.main", "openstack", "third-vote", "status")
        elif isinstance(errand, messages.MakeReport):
            options = ["-S", "-f", str(errand.from_s), "-t", str(errand.to_s), *(() if errand.has_system_log else ("-M",))]
            options += ("-p", errand.pattern) if errand.pattern else ()
            await _send_output_of(channel, paths, "standfast.tools.pacemaker.crm_report", *options, "-")
        else:
            await channel.send(await _answer_about_file(errand, declared, paths))
        await channel.wait_for_end()


async def _send_output_of(channel: Channel, paths: NodePaths, module: str, *words: str) -> None:
    folders = {"STANDFAST_RUN_DIR": str(paths.run_dir), "STANDFAST_STATE_DIR": str(paths.state_dir)}
    nothing, pipe = asyncio.subprocess.DEVNULL, asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        _RUN_MAIN,
        module,
        *words,
        stdin=nothing,
        stdout=pipe,
        stderr=pipe,
        env=os.environ | folders,
        cwd="/",
    )
    assert process.stdout is not None
    assert process.stderr is not None
    errors = asyncio.create_task(process.stderr.read())
    try:
        while output := await process.stdout.read(PIECE_BYTES):
            await channel.send(Answer(output))
        await channel.send(Answer(b"", await process.wait(), (await errors).decode(errors="replace").strip()))
    finally:
        if process.returncode is None:
            process.kill()


async def _answer_about_file(
    errand: messages.ReadFile | messages.WriteFile, declared: Iterable[DeclaredPath], paths: NodePaths
) -> Answer:
    holder = next((each for each in declared if is_within(errand.path, each.declaration.path)), None)
    if holder is not None and not holder.tree.is_ours(name_within(holder, errand.path)):
        holder = None
    is_configuration = errand.path == str(paths.config)
    try:
        if isinstance(errand, messages.ReadFile):
            return Answer(_read(errand.path, holder, is_configuration=is_configuration), 0)
        if is_configuration:
            parse_config(errand.content, errand.path, resolve_host_name, local_source_address, awaits_names=True)
            write_file(paths.config, errand.content, None, follows_link=True)
        elif holder is not None:
            await _write_declared_file(holder, errand)
        else:
            declare = f"crm script run files path={quoted(errand.path)}"
            raise TreeFault(f"without SSH, only corosync.conf and declared paths are copied (first run {declare})")
    except (Refused, ValueError, *DISK_FAULTS) as fault:
        return Answer(b"", 1, f"{errand.path}: {describe(fault)}")
    return Answer(b"", 0)


def _read(path: str, holder: DeclaredPath | None, *, is_configuration: bool) -> bytes:
    # The rights are judged on the file that is open, so that neither a link nor a rename leads around them.
    found = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        real, status = Path(os.readlink(f"/proc/self/fd/{found}")), os.fstat(found)
        is_declared = holder is not None and is_within(str(real), holder.declaration.path)
        is_public = status.st_mode & stat.S_IROTH and all(each.stat().st_mode & stat.S_IXOTH for each in real.parents)
        if not stat.S_ISREG(status.st_mode) or any(is_within(str(real), each) for each in _KERNEL_FOLDERS):
            raise TreeFault("not a plain file")
        if not (is_configuration or is_declared or is_public):
            raise TreeFault("without SSH, a file is only shown if it is declared, or if every user may read it")
        if status.st_size > COPIED_BYTES_MAX:
            raise TreeFault(f"without SSH, the limit is {COPIED_BYTES_MAX >> 20} MiB")
        with open(f"/proc/self/fd/{found}", "rb") as file:
            return file.read(COPIED_BYTES_MAX)
    finally:
        os.close(found)


async def _write_declared_file(holder: DeclaredPath, errand: messages.WriteFile) -> None:
    digest, size = hashlib.sha256(errand.content).digest(), len(errand.content)
    entry = Entry(Kind.FILE, stat.S_IMODE(errand.mode), errand.owner, errand.group, digest, size, time.time_ns())
    async with holder.between_tasks():
        holder.store.add(digest, (errand.content[offset : offset + PIECE_BYTES] for offset in range(0, size, PIECE_BYTES)))
        await holder.write({name_within(holder, errand.path): entry}, "replaced by crm cluster copy")
