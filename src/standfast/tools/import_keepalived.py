"""`standfast import` converts keepalived.conf files to crm configuration and prints migration steps. It changes nothing."""

from __future__ import annotations

import contextlib
import glob
import os
import platform
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from standfast.base.input_limits import read_all_within_limit
from standfast.base.report import Refused, error
from standfast.base.text_input import decode_text_file
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.crm_language.keepalived_commands import split_words
from standfast.crm_language.keepalived_import import NOTIFY_AGENT, HostConfiguration, convert_to_crm, read

KEEPALIVED_CONF_BYTES_MAX = 1 << 20
CHECK_SCRIPT_BYTES_MAX = 1 << 16
HELP = """\
usage: standfast import keepalived.conf [THE-OTHER-HOSTS.conf...]

Prints a text for crm, the commands to type, and what has no equivalent. With the files of all hosts it also says where each
address is at home. HOST=FILE names the host of a file; otherwise the first file is this host's, and the others' names are their
router_id.
"""
COMMANDS = """\
# While keepalived runs, without an outage:
# 1. On one host: crm cluster init
# 2. On each other host: crm cluster join, with the token that the first has printed
# 3. On one of them, with this text in FILE: crm configure load update FILE
# 4. systemctl disable --now keepalived, on the host that has the address (crm status) after all others:
#    otherwise another keepalived takes it too. It is restored within milliseconds.
#    First comment out its notify lines and reload it: otherwise it calls them with STOP, and no MASTER follows
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast import", _run_import, list(sys.argv[1:] if argv is None else argv))


def _run_import(argv: Sequence[str]) -> int:
    if not argv or argv[0] in ("-h", "--help"):
        say(HELP)
        return 0 if argv else 64
    hosts = [_parse_host_argument(word, number) for number, word in enumerate(argv)]
    if not hosts[0].conf.instances:
        what = f"{argv[0]} has no vrrp_instance, so no address to take over"
        why = "; ".join(words for _, words in hosts[0].conf.others if words.startswith("include"))
        raise Refused(error("keepalived.empty", what, why, "keep keepalived if you use it only for LVS"))
    scripts = {script.command: _read_check_script(script.command) for script in hosts[0].conf.scripts}
    say(COMMANDS + "\n" + convert_to_crm(hosts, scripts, _notify_agent_path()))
    return 0


def _parse_host_argument(argument: str, file_index: int) -> HostConfiguration:
    name, has_name, path = argument.partition("=")
    path = path if has_name else argument
    text = _read_config_file(path)
    name = name if has_name else _guess_host_name(text, file_index)
    return HostConfiguration(name, read(text, path, name, _included_files), is_named=bool(has_name) or file_index == 0)


def _read_config_file(path: str) -> str:
    """Return the text of a configuration file. Raise Refused if it is unreadable or too large."""
    try:
        with Path(path).open("rb") as file:
            return decode_text_file(read_all_within_limit(file, KEEPALIVED_CONF_BYTES_MAX), path)[0]
    except OSError as fault:
        raise Refused(error("keepalived.file", f"{path} cannot be read", fault.strerror or str(fault))) from fault


def _included_files(pattern: str, including_file: str) -> Iterator[tuple[str, str]]:
    """Yield the path and text of each file that an `include` pattern matches.

    A relative pattern is resolved against the directory of `including_file`.
    """
    for path in sorted(glob.glob(str(Path(including_file).parent / pattern))):
        if os.path.isfile(path):
            yield path, _read_config_file(path)


def _notify_agent_path() -> str:
    """Return the path of standfast-alert-notify, preferring the directory of this command over /usr/sbin."""
    folders = f"{Path(sys.argv[0]).resolve().parent}:/usr/sbin"
    return shutil.which(Path(NOTIFY_AGENT).name, path=folders) or NOTIFY_AGENT


def _read_check_script(command: str) -> str:
    """Return the source of the script that a check command runs, or "" if it is not a local script file."""
    for word in split_words(command):
        with contextlib.suppress(OSError, ValueError):
            if word.startswith("/") and (path := Path(word)).is_file() and path.stat().st_size < CHECK_SCRIPT_BYTES_MAX:
                text = path.read_bytes()
                if text.startswith(b"#!"):
                    return text.decode(errors="replace")
    return ""


def _guess_host_name(config_text: str, file_index: int) -> str:
    """Guess the host name for a keepalived.conf: the local name for the first file, otherwise its `router_id`.

    A `router_id` that is not a valid host name, such as LVS_DEVEL from keepalived's examples, is ignored.
    """
    if file_index == 0:
        return platform.node().partition(".")[0]
    found = re.search(r'^[^#!\n]*\brouter_id\s+"?([A-Za-z0-9][A-Za-z0-9.-]*)(?![\w.-])', config_text, re.MULTILINE)
    return found[1] if found else f"HOST-{file_index + 1}"
