"""Answers `crm files` on a socket that only root can open. Unlike the CIB and the log, the answers may quote the files."""

from __future__ import annotations

import difflib
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import msgspec

from standfast.base.declared_files import Mode, is_within
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.files.replica_effects import Order
from standfast.files.versions import Entry, Kind, Name, is_folder, is_same, parent_of, printable
from standfast.runtime.files.declared_path import DeclaredPath
from standfast.runtime.files.store import Kept

COMPARED_FILES_MAX = 200
COMPARED_BYTES_MAX = 256 << 10
"""Of more or larger files, only the names are shown."""
DIFF_LINES_MAX = 400


class LocalRequest(msgspec.Struct):
    """A request of `crm files`. `path` is a declared path, or lies in one. `batch` is a number that `versions` has listed."""

    verb: str
    path: str = ""
    node: str = ""
    batch: int = 0


async def answer(request: LocalRequest, declared: Iterable[DeclaredPath], mode: Mode) -> dict[str, Any]:
    """Return the fields of the reply. Raise Refused, or one of DISK_FAULTS."""
    if request.verb == "files.outputs":
        return {"outputs": {each.declaration.path: each.failure_output for each in declared if each.problems}}
    path = next((each for each in declared if is_within(request.path, each.declaration.path)), None)
    if path is None:
        raise Refused(error("files.undeclared", f"{request.path} is not kept equal on this host", "", "crm files status"))
    name = name_within(path, request.path)
    if request.verb in ("files.send", "files.discard"):
        order = Order.SEND if request.verb == "files.send" else Order.DISCARD
        if mode is Mode.FROZEN or (order is Order.SEND and mode is not Mode.ACTIVE):
            raise Refused(error("files.paused", "this host is in maintenance, in standby or in a roll", "", "end that first"))
        if order is Order.DISCARD and mode is not Mode.ACTIVE:
            await _refuse_blind_discard(path)
        await path.obey(order)
        return {"problems": path.problems, "output": path.failure_output}
    async with path.between_tasks():
        if request.verb == "files.diff":
            return {"text": await _differences_to_peers(path, name, request.node)}
        kept = [each for each in path.store.kept() if _is_below(each.name, name)]
        if not request.batch:
            return {"text": "".join(_list_batches(path, kept))}
        entries = {each.name: each.entry for each in kept if each.batch == request.batch}
        if not entries:
            what = f"{request.path} has no version {request.batch} on this host"
            raise Refused(error("files.no-version", what, "", "leave the number out to list them"))
        if request.verb == "files.restore":
            await path.write(_with_folders(path, entries), f"replaced by version {request.batch}")
            return {"count": len(entries)}
        now = {each: entry for each in entries if (entry := path.replica.entry_on_disk(each))}
        then = {each: entry for each, entry in entries.items() if entry}
        return {"text": "".join(_compare(path, (f"version {request.batch}", then), ("now", now)))}


async def _refuse_blind_discard(path: DeclaredPath) -> None:
    """A host that sends nothing still saves the edits that pass the check. Only a peer's files show which those are."""
    async with path.between_tasks():
        if not path.replica.edits and not path.replica.trees_of_peers():
            why = "no other node shows its files while it is offline, in standby or in maintenance"
            remedy = f"crm files versions {quoted(path.declaration.path)} lists what you can bring back"
            raise Refused(error("files.no-peer", "nothing was undone", why, remedy))


def name_within(path: DeclaredPath, full_path: str) -> Name:
    return path.tree.top + os.fsencode(full_path.removeprefix(path.declaration.path))


def _is_below(name: Name, folder: Name) -> bool:
    return name == folder or name.startswith(folder + b"/")


def _with_folders(path: DeclaredPath, entries: dict[Name, Entry | None]) -> dict[Name, Entry | None]:
    """Add the newest kept version of each folder that the entries need, and that has been deleted."""
    folders = {each.name: each.entry for each in path.store.kept() if is_folder(each.entry)}
    for name in [name for name, entry in entries.items() if entry]:
        parent = parent_of(name)
        while parent in folders and path.replica.entry_on_disk(parent) is None:
            entries.setdefault(parent, folders[parent])
            parent = parent_of(parent)
    return entries


def _list_batches(path: DeclaredPath, kept: list[Kept]) -> Iterator[str]:
    batches: dict[int, list[Kept]] = {}
    for each in sorted(kept, key=lambda each: (each.batch, each.entry is None, each.name)):
        batches.setdefault(each.batch, []).append(each)
    for number, (first, *rest) in batches.items():
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(first.at_s))
        more = f" and {len(rest)} more" if rest else ""
        yield f"{number:>5}  {when}  {first.reason:<28}  {path.tree.full_path(first.name)}{more}\n"


async def _differences_to_peers(path: DeclaredPath, below: Name, node: str) -> str:
    def part_of(tree: Mapping[Name, Entry]) -> dict[Name, Entry]:
        return {name: entry for name, entry in tree.items() if _is_below(name, below)}

    trees = {peer: part_of(tree) for peer, tree in sorted(path.replica.trees_of_peers().items()) if node in ("", peer)}
    if not trees:
        why = "a node shows none while it is offline, in standby or in maintenance"
        raise Refused(error("files.no-peer", f"{node or 'no other node'} {'shows no' if node else 'shows its'} files", why))
    own, text = part_of(path.replica.tree_on_disk()), ""
    for peer, tree in trees.items():
        shown = (tree.get(name) for name in _differing(tree, own)[:COMPARED_FILES_MAX])
        await path.fetch(peer, (entry for entry in shown if entry and entry.size <= COMPARED_BYTES_MAX))
        text += "".join(_compare(path, (peer, tree), ("here", own)))
    return text


def _differing(one: Mapping[Name, Entry], other: Mapping[Name, Entry]) -> list[Name]:
    return sorted(name for name in one.keys() | other.keys() if not is_same(one.get(name), other.get(name)))


def _compare(path: DeclaredPath, *sides: tuple[str, Mapping[Name, Entry]]) -> Iterator[str]:
    (old_label, old), (new_label, new) = sides
    for count, name in enumerate(_differing(old, new)):
        yield f"{path.tree.full_path(name)}\n"
        yield from (f"  {label}: {_describe(tree.get(name))}\n" for label, tree in sides)
        if count < COMPARED_FILES_MAX:
            before, after = (_lines(tree.get(name), path.store.pieces) for tree in (old, new))
            if before is not None and after is not None:
                lines = list(difflib.unified_diff(before, after, old_label, new_label, lineterm=""))
                yield from (f"{line[:500]}\n" for line in lines[:DIFF_LINES_MAX])
                yield "...\n" * (len(lines) > DIFF_LINES_MAX)


def _describe(entry: Entry | None) -> str:
    if entry is None:
        return "missing"
    what = {
        Kind.FILE: f"{entry.size:,} bytes",
        Kind.FOLDER: "a folder",
        Kind.LINK: f"a link to {printable(entry.content)}",
    }[entry.kind]
    return f"{what}, {entry.owner}:{entry.group}, mode {entry.mode:04o}"


def _lines(entry: Entry | None, contents: Callable[[bytes], Iterable[bytes]]) -> list[str] | None:
    """Return the lines of a text file, or None for anything that is not shown."""
    if entry is None:
        return []
    if entry.kind is not Kind.FILE or entry.size > COMPARED_BYTES_MAX:
        return None
    content = b"".join(contents(entry.content))
    if b"\0" in content:
        return None
    lines = content.removesuffix(b"\n").split(b"\n") if content else []
    return ["\t".join(map(printable, line.split(b"\t"))) for line in lines]
