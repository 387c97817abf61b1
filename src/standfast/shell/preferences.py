"""The global options of `crm`, and the preferences in crmsh's files /etc/crm/crm.conf and ~/.config/crm/crm.conf.

Settings that this shell ignores are preserved, so that both shells can share the files.
"""

from __future__ import annotations

import configparser
import contextlib
import os
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from standfast.base.cib_values import FALSE_SPELLINGS, TRUE_SPELLINGS, is_true
from standfast.base.report import Refused, error
from standfast.cli.everyday_commands import EVERYDAY_COMMANDS
from standfast.shell.shell_output import unwritable_file_error

SYSTEM_PREFERENCES_PATH = "/etc/crm/crm.conf"
MIGRATED_COPY_SUFFIX = ".migrated"
"""`standfast migrate` leaves a copy of crm.conf with this suffix. It is read once a purge of crmsh has deleted the original."""
_YES_NO = ("yes", "no")
_SECTIONS = ("core", "color", "path", "report", "doc")

USAGE = f"""usage: crm [OPTIONS] [LEVEL...] [COMMAND ARGUMENTS]

{EVERYDAY_COMMANDS}
Options:
  -f, --file FILE       run the commands of FILE, - is standard input
      --strict          with -f or standard input: stop at the first failure, so nothing is committed
  -F, --force           proceed despite errors, without asking
  -n, --no              answer each question with no
  -w, --wait            wait until the cluster has done what was asked
  -o, --output json     read commands (status, configure show, ...) print JSON
  -o, --opt NAME=VALUE  set a preference for this run (crm options show)
  -c, --cib NAME        work on a draft (crm cib list), not on the cluster
  -D, --display MODE    plain, color, color-always
      --scriptdir DIR   more cluster scripts (crm script list); separate directories with ;
  -d, --debug           show where an error of crm itself came from
  -R, --regression-tests, -X FILE, -H live   accepted, do nothing
  -h, --help            this text; crm help for the commands
      --version         the version

Without a command: a prompt, or the commands on standard input.
"""
GLOBAL_FLAG_OPTIONS = {
    "-F": "force",
    "--force": "force",
    "-w": "wait",
    "--wait": "wait",
    "-d": "debug",
    "--debug": "debug",
    "-R": "regression",
    "--regression-tests": "regression",
    "-h": "help",
    "--help": "help",
    "--version": "version",
    "--strict": "strict",
    "-n": "no",
    "--no": "no",
}
GLOBAL_OPTIONS_WITH_VALUE = {
    "-f": "file",
    "--file": "file",
    "-D": "display",
    "--display": "display",
    "-o": "output",
    "--output": "output",
    "--opt": "output",
    "-c": "cib",
    "--cib": "cib",
    "--scriptdir": "scriptdir",
    "-H": "history",
    "--history": "history",
    "-X": "profile",
}


class Preference(NamedTuple):
    """The definition of one crm shell preference.

    `section` and `key` locate it in crm.conf. `effect` describes what it does, and is empty if only crmsh uses it.
    """

    section: str
    key: str
    default: str
    choices: tuple[str, ...] = ()
    effect: str = ""


PREFERENCES: Mapping[str, Preference] = {
    "editor": Preference("core", "editor", "vi", (), "what edit opens, unless VISUAL or EDITOR is set"),
    "pager": Preference("core", "pager", "less", (), "what shows long texts, unless PAGER is set"),
    "wait": Preference("core", "wait", "no", _YES_NO, "wait until the cluster has done what was asked, as crm -w does"),
    "force": Preference("core", "force", "no", _YES_NO, "proceed despite errors and without asking, as crm -F does"),
    "output": Preference("color", "style", "color", ("plain", "color", "color-always", "uppercase"), "colours of messages"),
    "obscure-pattern": Preference("core", "obscure_pattern", "passw*", (), "names whose values are hidden, besides secrets"),
    "has-ra-advised-op": Preference("core", "has_ra_advised_op", "", _YES_NO, "give a typed primitive its advised operations"),
    "has-fa-advised-op": Preference("core", "has_fa_advised_op", "", _YES_NO, "do that for fence devices too"),
    "complete-clones": Preference("core", "complete_clones", "", _YES_NO, "add promotable and interleave to a typed clone"),
    "read-stopped-node": Preference("core", "read_stopped_node", "", _YES_NO, "let scripts read a stopped node's configuration"),
    "hosts": Preference("core", "hosts", "", (), "USER@HOST, ...: who logs in to each node over ssh, and then uses sudo"),
    "no-generating-ssh-key": Preference("core", "no_generating_ssh_key", "no", _YES_NO, "with hosts: use your own ssh keys"),
    "user": Preference("core", "user", ""),
    "skill-level": Preference("core", "skill_level", "expert", ("operator", "administrator", "expert")),
    "sort-elements": Preference("core", "sort_elements", "yes", _YES_NO),
    "check-frequency": Preference("core", "check_frequency", "always", ("always", "on-verify", "never")),
    "check-mode": Preference("core", "check_mode", "strict", ("strict", "relaxed")),
    "add-quotes": Preference("core", "add_quotes", "yes", _YES_NO),
    "manage-children": Preference("core", "manage_children", "ask", ("ask", "never", "always")),
    "colorscheme": Preference("color", "colorscheme", ""),
}


CRMSH_ONLY_SETTINGS: Mapping[str, tuple[str, ...]] = {
    "core": (
        *("debug", "dot", "dotty", "ignore_missing_metadata", "lock_timeout", "no_ssh"),
        *("OCF_1_1_SUPPORT", "ptest", "report_tool_options"),
    ),
    "path": (
        *("cache", "crm_config", "crm_daemon_dir", "crm_daemon_user", "crm_dtd_dir", "hawk_wizards", "hb_delnode"),
        *("heartbeat_dir", "nagios_plugins", "ocf_root", "pe_state_dir", "sharedir"),
    ),
    "color": (
        *("attr_name", "attr_value", "error", "help_block", "help_header", "help_keyword", "help_topic", "id_reference"),
        *("identifier", "info", "keyword", "ok", "resource_reference", "score", "ticket", "warn"),
    ),
    "report": (
        *("collect_extra_logs", "compress", "from_time", "remove_exist_dest", "sanitize_rule", "single_node", "speed_up"),
        "verbosity",
    ),
}
"""The settings that only crmsh uses, by section. This shell stores them too, so that scripts work with either shell."""


def preferences_by_dotted_name() -> dict[str, Preference]:
    """Return the preferences keyed by `SECTION.KEY`, such as `core.wait`."""
    return {f"{place.section}.{place.key}": place for place in PREFERENCES.values()}


def user_preferences_path() -> str:
    folder = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return os.path.join(folder, "crm", "crm.conf")


class Preferences:
    """The merged system-wide and user preferences. Only the user's own file is ever written."""

    def __init__(self, for_this_run: Sequence[str] = ()) -> None:
        """Read both preference files, treating an unreadable one as empty.

        `for_this_run` holds `SECTION.NAME=VALUE` overrides, which take precedence. Raise Refused if one is invalid.
        """
        suffix = "" if os.path.exists(SYSTEM_PREFERENCES_PATH) else MIGRATED_COPY_SUFFIX
        self._system = _read_preferences_file(SYSTEM_PREFERENCES_PATH + suffix)
        self._own = _read_preferences_file(user_preferences_path())
        self._overrides = configparser.ConfigParser(interpolation=None)
        known = {**preferences_by_dotted_name(), **PREFERENCES}
        for text in for_this_run:
            name, _, value = text.partition("=")
            place = known.get(name)
            if place is None and name.partition(".")[0] in _SECTIONS:
                continue  # a crmsh setting that this shell ignores
            if place is None or not _is_allowed_value(place, value):
                remedy = f"one of {', '.join(place.choices)}" if place else "crm options show lists them"
                raise Refused(error("shell.preference", f"-o {text} is not understood", "", remedy))
            self._overrides.read_dict({place.section: {place.key: value}})

    def get(self, name: str) -> str:
        place = PREFERENCES[name]
        for file in (self._overrides, self._own, self._system):
            if file.has_option(place.section, place.key):
                return file.get(place.section, place.key)
        return place.default

    def is_enabled(self, name: str) -> bool:
        return is_true(self.get(name))

    def choice(self, name: str) -> bool | None:
        """Return a yes/no preference that has no default, or None if it is not set."""
        return self.is_enabled(name) if self.get(name) else None

    def set(self, name: str, value: str) -> None:
        """Set a preference and save it in the user's file. Raise Refused if the value is not allowed."""
        place = PREFERENCES[name]
        if not _is_allowed_value(place, value):
            raise Refused(error("shell.preference", f"{name} cannot be {value!r}", "", f"one of {', '.join(place.choices)}"))
        self.save_without_validation(place.section, place.key, value)

    def save_without_validation(self, section: str, key: str, value: str) -> None:
        """Save a value in the user's file without validating it. Raise Refused if the file cannot be written."""
        if not self._own.has_section(section):
            self._own.add_section(section)
        self._own.set(section, key, value)
        path = user_preferences_path()
        try:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, "w", encoding="utf-8") as file:
                self._own.write(file)
        except OSError as fault:
            raise unwritable_file_error(path, fault) from fault

    def reset(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(user_preferences_path())
        self._own = _read_preferences_file(user_preferences_path())


def _is_allowed_value(preference: Preference, value: str) -> bool:
    """Return True if `value` is allowed for the preference. A yes/no preference also accepts spellings such as `on` or `1`."""
    return (
        not preference.choices
        or value in preference.choices
        or (preference.choices == _YES_NO and value.lower() in (*TRUE_SPELLINGS, *FALSE_SPELLINGS))
    )


def _read_preferences_file(path: str) -> configparser.ConfigParser:
    found = configparser.ConfigParser(interpolation=None, strict=False)
    with contextlib.suppress(OSError, configparser.Error, UnicodeDecodeError):
        found.read(path, encoding="utf-8")
    return found


def skip_global_options(words: Sequence[str]) -> list[str]:
    """Return the words of a `crm` command line without the global options at its beginning, such as `-F` or `-f FILE`."""
    left = list(words)
    while left and left[0].startswith("-"):
        del left[: 2 if left[0] in GLOBAL_OPTIONS_WITH_VALUE else 1]
    return left
