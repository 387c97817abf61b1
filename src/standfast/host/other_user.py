"""Lets root act with the rights of a server's user, for a login that checks the user and for files that the user controls."""

from __future__ import annotations

import contextlib
import importlib
import os
import pwd
import sys
from collections.abc import Iterator, Mapping
from typing import Any


@contextlib.contextmanager
def acting_as(user: str) -> Iterator[None]:
    """Run the block with the effective ids of `user`. That applies to all threads. Without root, nothing changes."""
    if os.geteuid() != 0:
        yield
        return
    account, group, groups = pwd.getpwnam(user), os.getegid(), os.getgroups()
    finish_lazy_imports()
    try:
        os.setgroups(os.getgrouplist(user, account.pw_gid))
        os.setegid(account.pw_gid)
        os.seteuid(account.pw_uid)
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


def process_options(user: str, variables: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return the arguments with which `subprocess` runs a program as `user`, in a plain environment with `variables`."""
    account = pwd.getpwnam(user)
    environment = {"LC_ALL": "C", "PATH": os.defpath, "HOME": account.pw_dir, **(variables or {})}
    if os.geteuid() == account.pw_uid:
        return {"env": environment}
    groups = os.getgrouplist(user, account.pw_gid)
    return {"env": environment, "user": account.pw_uid, "group": account.pw_gid, "extra_groups": groups}


def finish_lazy_imports() -> None:
    """Resolve all pending lazy imports. The standard library has such imports from Python 3.15 on.

    Call this before giving up root's rights. The interpreter may be installed where no other user can read it.
    """
    tried: set[str] = set()
    while names := set(getattr(sys, "lazy_modules", ())) - tried:
        tried |= names
        for name in names:
            with contextlib.suppress(ImportError):  # The names include attributes, and modules of other systems.
                importlib.import_module(name)
