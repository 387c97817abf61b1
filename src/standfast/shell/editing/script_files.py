"""Finds and loads cluster scripts. They come from --scriptdir, the user's own directory, or the built-in collection."""

from __future__ import annotations

import importlib
import os
from collections.abc import Sequence
from typing import Any

from standfast.base.report import Refused, error
from standfast.crm_language.cluster_script import INCLUDE_DEPTH_MAX, Script, read_script
from standfast.shell.agent_lookup import metadata_by_agent_name
from standfast.shell.preferences import user_preferences_path
from standfast.shell.shell_output import unreadable_file_error

SCRIPT_BYTES_MAX = 1024 * 1024
BUILTIN_SCRIPTS_DIR = os.path.join(os.path.dirname(__file__), "scripts")
SCRIPT_MAIN_FILE_NAME = "main.yml"


class ScriptFiles:
    """The available cluster scripts by name. If two directories have a script of the same name, the first one wins."""

    def __init__(self, more: str = "") -> None:
        """Index the scripts. `more` lists extra directories, separated by semicolons as in --scriptdir."""
        folders = [
            *filter(None, more.split(";")),
            os.path.join(os.path.dirname(user_preferences_path()), "scripts"),
            BUILTIN_SCRIPTS_DIR,
        ]
        self._paths: dict[str, str] = {}
        for folder in folders:
            for name, path in _scripts_in(folder):
                self._paths.setdefault(name, path)
        self._loaded: dict[str, Script] = {}

    def names(self) -> list[str]:
        return sorted(self._paths)

    def load(self, name: str, including_files: Sequence[str] = ()) -> Script:
        """Load a script by name, unique prefix or path. Raise Refused if it is missing, invalid or includes itself.

        `including_files` is the chain of files that include this script.
        """
        path, name = self._resolve_script_name(name)
        if path in including_files or len(including_files) > INCLUDE_DEPTH_MAX:
            raise Refused(error("script.circle", f"the script {name} includes itself", " -> ".join((*including_files, path))))
        if path not in self._loaded:
            self._loaded[path] = read_script(
                name, _load_yaml(path), lambda found: self.load(found, (*including_files, path)), metadata_by_agent_name
            )
        return self._loaded[path]

    def _resolve_script_name(self, name: str) -> tuple[str, str]:
        if name in self._paths:
            return self._paths[name], name
        if os.path.isfile(name):
            stem = os.path.splitext(os.path.basename(name))[0]
            return name, os.path.basename(
                os.path.dirname(os.path.abspath(name))
            ) if f"{stem}.yml" == SCRIPT_MAIN_FILE_NAME else stem
        refuse_withdrawn_script(name)
        near = [known for known in self._paths if name and known.startswith(name)]
        if len(near) == 1:
            return self._paths[near[0]], near[0]
        remedy = f"one of {', '.join(near or self.names())}"
        raise Refused(error("script.none", f"there is no script {name}", "", remedy))


def refuse_withdrawn_script(name: str) -> None:
    """Raise Refused, with the way to leave it, if `name` is a script that earlier releases had."""
    if name == "rabbitmq":
        why = "its agent deletes a server's data before each start, so all messages are lost once all servers have stopped"
        remedy = (
            "let systemd run the servers. If the agent runs them now: crm --wait resource stop ID-clone, then crm configure"
            " delete ID-clone ID, then on each host rabbitmq-plugins enable --offline rabbitmq_management and systemctl enable"
            " --now --no-block rabbitmq-server. Then write instead: script followed-ip id=ID-ip ip=ADDRESS"
            ' check=http://127.0.0.1:15672/ timeout=5s. See "RabbitMQ" in docs/databases.md'
        )
        raise Refused(error("script.withdrawn", "the script rabbitmq no longer exists, and nothing was changed", why, remedy))


def _scripts_in(folder: str) -> list[tuple[str, str]]:
    """Return the name and path of each script in a directory. A script is either `NAME/main.yml` or `NAME.yml`."""
    try:
        entries = sorted(os.listdir(folder))
    except OSError:
        return []
    folders = [(name, os.path.join(folder, name, SCRIPT_MAIN_FILE_NAME)) for name in entries]
    files = [(name.removesuffix(".yml"), os.path.join(folder, name)) for name in entries if name.endswith(".yml")]
    return [(name, path) for name, path in (*folders, *files) if os.path.isfile(path)]


def _load_yaml(path: str) -> Any:
    yaml: Any = importlib.import_module("yaml")
    try:
        with open(path, "rb") as file:
            data = file.read(SCRIPT_BYTES_MAX + 1)
    except OSError as fault:
        raise unreadable_file_error(path, fault) from fault
    if len(data) > SCRIPT_BYTES_MAX:
        raise Refused(error("script.size", f"{path} is longer than {SCRIPT_BYTES_MAX} bytes"))
    try:
        return yaml.safe_load(data)
    except (yaml.YAMLError, UnicodeDecodeError, RecursionError) as fault:
        mark = getattr(fault, "problem_mark", None)
        where = f"{path}:{mark.line + 1}:{mark.column + 1}" if mark is not None else path
        raise Refused(error("script.yaml", "this is not YAML", str(getattr(fault, "problem", "") or ""), "", where)) from fault
