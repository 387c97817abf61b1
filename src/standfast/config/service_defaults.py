"""Parses environment files in /etc/default and /etc/sysconfig as systemd does, including the settings of `sbd`.

As in sbd(8), "Configuration via environment", options in SBD_OPTS override the other variables. The watchdog timeout in the
file applies only to diskless SBD. With a disk, the timeouts in the disk's header apply.
"""

from __future__ import annotations

import getopt
import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from standfast.base.cib_values import FALSE_SPELLINGS, is_true
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, error

_VARIABLE_ASSIGNMENT_PATTERN = re.compile(r"\s*(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)=(.*)", re.ASCII)


def parse_environment_file(text: str) -> dict[str, str]:
    """Return the variables that an environment file sets. The last assignment to a variable wins."""
    found: dict[str, str] = {}
    for line in text.replace("\\\n", "").splitlines():
        if match := _VARIABLE_ASSIGNMENT_PATTERN.fullmatch(line):
            found[match[1]] = _unquote(match[2].strip())
    return found


def set_variable(text: str, name: str, value: str) -> str:
    """Return the environment file `text` with the variable `name` set to `value`.

    The last existing assignment is replaced. If there is none, the new line follows a commented-out assignment of the
    variable, or else goes at the end.
    """
    lines = text.splitlines()
    own = f'{name}="{value}"' if re.search(r"[^\w/.,:=+-]", value) else f"{name}={value}"
    places = [
        number
        for number, line in enumerate(lines)
        if (match := _VARIABLE_ASSIGNMENT_PATTERN.fullmatch(line)) and match[1] == name
    ]
    shown = [number for number, line in enumerate(lines) if re.match(rf"\s*#\s*{name}=", line)]
    if places:
        lines[places[-1]] = own
    else:
        lines.insert(shown[-1] + 1 if shown else len(lines), own)
    return "\n".join(lines) + "\n"


def _unquote(text: str) -> str:
    """Remove the quotes around a value. An unquoted value is taken literally (systemd.exec(5))."""
    if not text.startswith(("'", '"')):
        return text
    try:
        return "".join(shlex.split(text, comments=True)[:1])
    except ValueError:
        return text


SBD_SETTINGS_FILES = ("/etc/default/sbd", "/etc/sysconfig/sbd")
"""The possible locations of sbd's settings. Only the first existing file is read."""
SBD_DISKS_MAX = 3
SBD_GETOPT_OPTIONS = "czC:DPRTWZhvw:d:n:p:1:2:3:4:5:t:I:F:S:s:r:"
"""The options of the `sbd` command, in getopt(3) syntax."""
DEVICE_PATH_THAT_DISABLES_WATCHDOG = "/dev/null"

_SHOULD_FLUSH_BY_SBD_KEYWORD = {"flush": True, "noflush": False}
_SBD_TIMEOUT_ACTIONS = ("reboot", "off", "crashdump")
_FIELD_BY_NUMERIC_SBD_OPTION = {
    "-1": "watchdog_timeout_s",
    "-C": "crashdump_timeout_s",
    "-I": "read_timeout_s",
    "-t": "restart_interval_s",
    "-F": "restarts_max",
}


@dataclass(frozen=True, slots=True)
class SbdSettings:
    """One host's SBD settings.

    An empty `watchdog_device` disables the watchdog, and an empty `node_name` means the host name. A `start_delay_s` of -1
    means the disk's msgwait timeout, or twice the watchdog timeout without a disk.
    """

    devices: tuple[str, ...] = ()
    watchdog_device: str = "/dev/watchdog"
    watchdog_timeout_s: int = 5
    crashdump_timeout_s: int = 0
    sets_watchdog_timeout: bool = True
    asks_cluster: bool = True
    cluster_decides_first: bool = False
    starts_clean_only: bool = False
    start_delay_s: int = 0
    action: str = "reboot"
    flushes: bool = True
    node_name: str = ""
    pid_file: str = "/run/sbd.pid"
    disk_wait_s: int = 120
    is_wait_chosen: bool = False
    read_timeout_s: int = 3
    restart_interval_s: int = 5
    restarts_max: int = 1
    is_real_time: bool = True


@lru_cache(maxsize=1)  # The manager reads the file every few seconds.
def parse_sbd_settings(text: str, file: str = SBD_SETTINGS_FILES[0]) -> SbdSettings:
    """Parse the text of /etc/default/sbd. Empty text yields the defaults.

    Raise Refused with exit code 78 if `sbd` would reject the settings.
    """
    return sbd_settings_from_variables(parse_environment_file(text), file)


def sbd_settings_from_variables(variables: dict[str, str], file: str = SBD_SETTINGS_FILES[0]) -> SbdSettings:
    """Build the SBD settings from environment variables. As in `sbd`, an empty variable is treated as unset."""
    given = {key: value.strip() for key, value in variables.items() if value.strip()}
    uses_watchdog = is_true(given.get("SBD_WATCHDOG", "yes"))
    settings = SbdSettings(
        devices=_parse_disk_paths(given.get("SBD_DEVICE", ""), file),
        watchdog_device=_parse_watchdog_path(given.get("SBD_WATCHDOG_DEV", "/dev/watchdog")) if uses_watchdog else "",
        watchdog_timeout_s=_parse_whole_seconds(given.get("SBD_WATCHDOG_TIMEOUT", "5")),
        asks_cluster=is_true(given.get("SBD_PACEMAKER", "yes")),
        starts_clean_only=given.get("SBD_STARTMODE") == "clean",
        start_delay_s=_parse_start_delay_s(given.get("SBD_DELAY_START", "no")),
        pid_file=given.get("SBD_PIDFILE", "/run/sbd.pid"),
    )
    settings = _with_timeout_action(settings, given.get("SBD_TIMEOUT_ACTION", "flush,reboot"), file)
    try:
        options, _ = getopt.gnu_getopt(shlex.split(given.get("SBD_OPTS", "")), SBD_GETOPT_OPTIONS)
    except (getopt.GetoptError, ValueError) as wrong:
        raise _invalid_settings_error(f"SBD_OPTS of {file} cannot be read: {wrong}", "sbd -h lists the options") from None
    return with_sbd_command_line_options(settings, options, f"SBD_OPTS of {file}")


def with_sbd_command_line_options(
    settings: SbdSettings, options: Iterable[tuple[str, str]], origin: str = "the command line"
) -> SbdSettings:
    """Return `settings` with `sbd` command-line options applied. Repeating -c, -P or -W toggles that option off."""
    pairs = [(option, value.strip()) for option, value in options]
    if devices := [value for option, value in pairs if option == "-d"]:
        settings = replace(settings, devices=_parse_disk_paths(";".join(devices), origin))
    counts = {option: sum(1 for each, _ in pairs if each == option) for option in ("-c", "-P", "-W")}
    if counts["-P"] or counts["-c"]:
        settings = replace(settings, asks_cluster=(counts["-P"] or counts["-c"]) % 2 == 1)
    for option, value in pairs:
        settings = (
            _with_timeout_action(settings, value, origin)
            if option == "-r"
            else replace(settings, **_parse_sbd_option(option, value, origin))
        )
    return replace(settings, watchdog_device="") if counts["-W"] and counts["-W"] % 2 == 0 else settings


def _parse_sbd_option(option: str, value: str, origin: str) -> dict[str, Any]:
    """Return the settings that one `sbd` command-line option changes, keyed by their field names in `SbdSettings`.

    The result is empty for logging options, and for the options that `with_sbd_command_line_options` handles itself.
    """
    match option:
        case "-s":
            return {"disk_wait_s": _parse_numeric_option(option, value, origin), "is_wait_chosen": True}
        case _ if option in _FIELD_BY_NUMERIC_SBD_OPTION:
            return {_FIELD_BY_NUMERIC_SBD_OPTION[option]: _parse_numeric_option(option, value, origin)}
        case "-S":
            return {"starts_clean_only": _parse_numeric_option(option, value, origin) == 1}
        case "-w":
            return {"watchdog_device": _parse_watchdog_path(value)}
        case "-n":
            return {"node_name": value}
        case "-p":
            return {"pid_file": value}
        case "-T":
            return {"sets_watchdog_timeout": False}
        case "-z":
            return {"cluster_decides_first": True}
        case "-R":
            return {"is_real_time": False}

    return {}


def _parse_disk_paths(text: str, origin: str) -> tuple[str, ...]:
    """Parse a semicolon-separated list of disk paths. Raise Refused for a relative path or too many disks."""
    found = tuple(part.strip() for part in text.split(";") if part.strip())
    if wrong := next((path for path in found if not path.startswith("/")), None):
        remedy = 'write full paths, separated by ;: SBD_DEVICE="/dev/disk/by-id/A;/dev/disk/by-id/B"'
        raise _invalid_settings_error(f"{wrong} in {origin} is not a disk", remedy)
    if len(found) > SBD_DISKS_MAX:
        raise _invalid_settings_error(
            f"{origin} names {len(found)} disks, sbd takes {SBD_DISKS_MAX} at most", "name one or three"
        )
    return found


def _with_timeout_action(settings: SbdSettings, text: str, origin: str) -> SbdSettings:
    """Return `settings` with an SBD_TIMEOUT_ACTION value such as `flush,reboot` applied."""
    for word in text.split(","):
        if word in _SHOULD_FLUSH_BY_SBD_KEYWORD:
            settings = replace(settings, flushes=_SHOULD_FLUSH_BY_SBD_KEYWORD[word])
        elif word in _SBD_TIMEOUT_ACTIONS:
            settings = replace(settings, action=word)
        else:
            remedy = "SBD_TIMEOUT_ACTION takes flush or noflush, and reboot, off or crashdump: flush,reboot"
            raise _invalid_settings_error(f"{word or 'nothing'} in {origin} is not an action", remedy)
    return settings


def _parse_watchdog_path(path: str) -> str:
    return "" if path == DEVICE_PATH_THAT_DISABLES_WATCHDOG else path


def _parse_start_delay_s(text: str) -> int:
    if is_true(text):
        return -1
    return 0 if text.lower() in FALSE_SPELLINGS else _parse_whole_seconds(text)


def _parse_whole_seconds(text: str) -> int:
    return (parse_ms(text) or 0) // 1000


def _parse_numeric_option(option: str, value: str, origin: str) -> int:
    if not value.isdecimal():
        raise _invalid_settings_error(f"{option} {value} in {origin} is not a number", f"write it in seconds: {option} 10")
    return int(value)


def _invalid_settings_error(message: str, remedy: str) -> Refused:
    return Refused(error("sbd.settings", message, "", remedy), exit_code=EXIT_CONFIG)


_CRASHDUMP_TIMEOUT_OPTION = re.compile(r"\s*(?<!\S)-C\s*(\d+)")
_ACTION, _OPTIONS = "SBD_TIMEOUT_ACTION", "SBD_OPTS"


def variables_to_enable_crashdump(variables: Mapping[str, str], seconds: int) -> dict[str, str]:
    """Return the variables that make SBD take a crash dump (kdump) before a reset, allowing the dump `seconds` to finish."""
    others = _CRASHDUMP_TIMEOUT_OPTION.sub("", variables.get(_OPTIONS, "")).strip()
    return {_ACTION: "flush,crashdump", _OPTIONS: f"{others} -C {seconds}".strip()}


def variables_to_disable_crashdump(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that must change so that SBD resets the host immediately, without a crash dump."""
    action = variables.get(_ACTION, "")
    options = variables.get(_OPTIONS, "")
    changed = {_ACTION: action.replace("crashdump", "reboot"), _OPTIONS: _CRASHDUMP_TIMEOUT_OPTION.sub("", options).strip()}
    return {name: value for name, value in changed.items() if value != variables.get(name, "")}


def configured_crashdump_timeout_s(variables: Mapping[str, str]) -> int:
    """Return the time in seconds allowed for a crash dump, or 0 if SBD is not configured to take one."""
    found = _CRASHDUMP_TIMEOUT_OPTION.search(variables.get(_OPTIONS, ""))
    return int(found[1]) if found and "crashdump" in variables.get(_ACTION, "") else 0
