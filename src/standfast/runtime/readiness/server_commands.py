"""Reads the command line with which a systemd unit or an init script starts a well-known server. Nothing is run.

A configuration test must get the server's real arguments. With others, `nginx -t` reads the wrong file, and then gives the
running server's temporary directories to that file's user. So if the arguments are not certain, there is no test.
"""

from __future__ import annotations

import itertools
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import NamedTuple

INIT_DEFAULTS_FOLDER = "/etc/default"
SETTINGS_FILE_CHARS_MAX = 64 * 1024
_CONFIG_OPTION_AND_TEST_OPTIONS = {
    "nginx": ("-c", ("-t", "-q")),
    "haproxy": ("-f", ("-c",)),
    "apachectl": ("-f", ("-t",)),
    "apache2ctl": ("-f", ("-t",)),
    "httpd": ("-f", ("-t",)),
    "dnsmasq": ("-C", ("--test",)),
    "named": ("-c", ()),
}
_COMMAND_BY_INIT_SCRIPT = {
    "nginx": "$DAEMON $DAEMON_OPTS",
    "haproxy": "$HAPROXY -f $CONFIG $EXTRAOPTS",
    "apache2": "apache2ctl",
    "named": "named $OPTIONS",
}
"""How Debian's init scripts start their servers."""
_VARIABLE_PATTERN = re.compile(r"\$\{(\w+)\}|\$(\w+)")
_OTHER_CONTEXT_SETTINGS = ("User", "DynamicUser", "RootDirectory", "RootImage", "WorkingDirectory", "LoadCredential")
"""The settings of systemd.exec(5) under which a server sees other files, or creates them as another user, than a test would."""


class ServerCommand(NamedTuple):
    """A server's real command line and variables. `is_repeatable` means that root could run it with the same effects."""

    argv: tuple[str, ...]
    environment: Mapping[str, str]
    is_repeatable: bool = True

    @property
    def config_files(self) -> list[str]:
        """The configuration files that the arguments name. Without any, the server reads its default file."""
        return self._values_of(_CONFIG_OPTION_AND_TEST_OPTIONS[os.path.basename(self.argv[0])][0])

    @property
    def test_argv(self) -> tuple[str, ...]:
        """The command that makes the server test its configuration and exit."""
        program = os.path.basename(self.argv[0])
        if program == "named":
            return ("named-checkconf", *(f"-t{root}" for root in self._values_of("-t")), *self.config_files)
        arguments = [word for word in self.argv[1:] if word not in ("-k", "start")]
        return (self.argv[0], *_CONFIG_OPTION_AND_TEST_OPTIONS[program][1], *arguments)

    def _values_of(self, option: str) -> list[str]:
        return [value for word, value in itertools.pairwise(self.argv) if word == option]


def command_of_unit(unit_files: Sequence[str]) -> ServerCommand | None:
    """Return the command of a unit with its drop-ins, or None if it is not certain or starts no well-known server."""
    settings = unit_settings(unit_files)
    try:
        pairs = (word.partition("=") for line in settings.get("Environment", ()) for word in shlex.split(line))
        variables = {name: value for name, _, value in pairs}
        for path in settings.get("EnvironmentFile", ()):
            _assign_variables(path.removeprefix("-"), variables)
        (line,) = settings.get("ExecStart", [])
        command = _parse_command(line, variables)
    except ValueError:
        return None
    is_repeatable = not any(settings.get(name) for name in _OTHER_CONTEXT_SETTINGS)
    return command._replace(environment=variables, is_repeatable=is_repeatable)


def command_of_init_script(path: str) -> ServerCommand | None:
    """Return the command of an init script, or None if it is not certain or starts no well-known server."""
    name = os.path.basename(path)
    if name not in _COMMAND_BY_INIT_SCRIPT:
        return None
    variables: dict[str, str] = {}
    for each in (path, f"{INIT_DEFAULTS_FOLDER}/{name}"):
        _assign_variables(each, variables)
    try:
        return _parse_command(_COMMAND_BY_INIT_SCRIPT[name], variables)
    except ValueError:
        return None


def unit_settings(unit_files: Sequence[str]) -> dict[str, list[str]]:
    """Return all values of each setting. An empty value resets the list, as systemd.service(5) says."""
    settings: dict[str, list[str]] = {}
    for path in unit_files:
        for name, value in re.findall(r"(?m)^[ \t]*(\w+)[ \t]*=[ \t]*(.*?)[ \t]*$", _read_lines(path)):
            settings[name] = [*settings.get(name, ()), value] if value else []
    return settings


def _assign_variables(path: str, variables: dict[str, str]) -> None:
    """Apply a file's assignments. A variable that is set conditionally or by a command gets a value that cannot be parsed."""
    for before, name, value in re.findall(r"(?m)^([^#\n]*?)\b([A-Z_][A-Z_0-9]*)=(.*)$", _read_lines(path)):
        try:
            words = shlex.split(value, comments=True)
        except ValueError:
            words = ["$?"]
        variables[name] = _expand(" ".join(words), variables) if before in ("", "export ") else "$?"


def _parse_command(line: str, variables: Mapping[str, str]) -> ServerCommand:
    """Expand and split a command line. Raise ValueError if a part of it is computed, or if the server is unknown."""
    expanded = _expand(line, variables)
    argv = tuple(shlex.split(expanded))
    if re.search(r"[$`%]", expanded) or not argv or os.path.basename(argv[0]) not in _CONFIG_OPTION_AND_TEST_OPTIONS:
        raise ValueError(line)
    return ServerCommand((argv[0].lstrip("-+!"), *argv[1:]), {})


def _expand(text: str, variables: Mapping[str, str]) -> str:
    return _VARIABLE_PATTERN.sub(lambda found: variables.get(found[1] or found[2], ""), text)


def _read_lines(path: str) -> str:
    """Return the text of a file with its continued lines joined, or "" if it cannot be read."""
    try:
        with open(path, errors="replace") as file:
            return file.read(SETTINGS_FILE_CHARS_MAX).replace("\\\n", " ")
    except OSError:
        return ""
