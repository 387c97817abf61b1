"""Tab completion for levels, commands and arguments, using names from the cluster, the agents and the grammar."""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from standfast.base.option_table import OPERATION_ATTRIBUTES, RESOURCE_META, Option
from standfast.base.report import Refused
from standfast.cli.command_help import options_in_help
from standfast.client.shadow_cibs import names
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.statement_parser import canonical_keyword
from standfast.shell.agent_lookup import agent_parameters, format_parameter_help_line
from standfast.shell.command_table import Level
from standfast.shell.help_topics import HELP_TOPICS
from standfast.shell.keyword_pages import OPTIONS_OF_SET, option_help_line
from standfast.shell.preferences import PREFERENCES, USAGE, preferences_by_dotted_name, skip_global_options
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import LEVELS, Session
from standfast.shell.simulated_status import INJECTION_FIELD_BY_NODE_STATE, INJECTION_FIELD_BY_TICKET_COMMAND, OPERATIONS, RESULTS

CONFIGURATION_CACHE_TTL_S = 2.0
"""How long completion reuses a fetched configuration before it asks the cluster again."""

_SECTION_KEYWORDS = {
    "primitive": ("params", "meta", "op", "utilization"),
    "rsc_template": ("params", "meta", "op", "utilization"),
    "group": ("meta", "params"),
    "clone": ("meta", "params"),
    "ms": ("meta", "params"),
    "node": ("attributes", "utilization"),
    "location": ("rule", "role=", "resource-discovery="),
}
_OPERATIONS = ("monitor", "start", "stop", "promote", "demote", "notify")
_FIXED_COMPLETIONS: dict[str, Iterable[str]] = {
    "none": (),
    "agent_action": ("start", "stop", "monitor", "promote", "demote", "validate-all", "reload"),
    "draft_words": ("empty", "force", "withstatus"),
    "withstatus": ("withstatus",),
    "seconds": ("10", "60", "600"),
    "sbd": ("sbd",),
    "key_step": ("begin", "finish", "status"),
    "ticket_verb": ("grant", "revoke", "standby", "activate", "show", "time", "delete"),
    "preference": PREFERENCES,
    "on_off": ("on", "off"),
    "replay": ("--with", "third-vote", "fencing", "timeout=", "token=", "monitor="),
    "what_if": ("node", "resource", "configure", "all"),
    "attribute_verb": ("set", "delete", "show"),
    "secret_verb": ("set", "stash", "unstash", "delete", "show", "check"),
    "lifetime": ("reboot", "forever"),
    "method": ("update", "replace", "push"),
    "force": ("force",),
    "simulate": ("nograph", "scores", "utilization", "actions"),
    "graph": ("dot",),
    "corosync_status": ("ring", "quorum", "qdevice", "qnetd", "cpg"),
    "changed": ("changed",),
    "status_word": ("status",),
    "all": ("all",),
    "script_words": ("all", "names"),
    "template_words": ("templates", "configs"),
    "template_method": ("update", "replace"),
    "yes_no": ("yes", "no"),
    "node_state": INJECTION_FIELD_BY_NODE_STATE,
    "supposed_ticket": INJECTION_FIELD_BY_TICKET_COMMAND,
    "operation": OPERATIONS,
    "op_result": RESULTS,
}
"""The completions that never change, for each kind of command argument."""


class Completer:
    """Computes tab completions for one `crm` session.

    The configuration is fetched at most every CONFIGURATION_CACHE_TTL_S seconds. No error is printed if the cluster is down.
    """

    def __init__(self, session: Session, clock: Callable[[], float] = time.monotonic) -> None:
        self._session = session
        self._clock = clock
        self._fetched_at = -CONFIGURATION_CACHE_TTL_S
        self._configuration: Configuration | None = None

    def complete(self, text: str) -> list[str]:
        """Return all completions for the last word of `text`, which may be partial or empty."""
        words = _split_partial_line(text)
        begun = "" if not text or text[-1].isspace() else words.pop()
        level = self._session.current_level
        while words:
            try:
                entry, _ = level.find(words[0])
            except Refused:
                return []
            if not entry.level and begun.startswith("-"):
                # Offer the options that the command's help text mentions.
                named = re.findall(r"(?<![\w-])--?[A-Za-z][\w-]*", level.keyword_help_page(words[0]) or entry.usage)
                return _names_with_prefix(named, begun)
            if not entry.level:
                return _names_with_prefix(self._complete_arguments(level, words, begun), begun)
            level, words = self._session.level(entry.level), words[1:]
        names = [name for entry in level.table.values() for name in entry.names if not name.startswith((".", "-"))]
        return _names_with_prefix([*names, *level.keywords], begun)

    def describe_option(self, text: str) -> str:
        """Return a description of the option if `text` ends with `NAME=`, otherwise ""."""

        words = _split_partial_line(text)
        if not text.endswith("=") or len(words) < 2:
            return ""
        name = words.pop().removesuffix("=")
        words = words[words.index("configure") + 1 :] if "configure" in words else words
        keyword = canonical_keyword(words[0]) if words else ""
        options = OPTIONS_OF_SET.get(keyword)
        if keyword in ("primitive", "rsc_template") and len(words) > 2:
            section = _last_section_keyword(words)
            options = {"meta": RESOURCE_META, "op": OPERATION_ATTRIBUTES}.get(section)
            if options is None:
                found = next((item for item in agent_parameters(words[2]) if item.name == name), None)
                return format_parameter_help_line(found) if found is not None else ""
        return option_help_line(name, options[name]) if options is not None and name in options else ""

    def _complete_arguments(self, level: Level, words: Sequence[str], partial_word: str) -> Iterable[str]:
        if level.name == "configure" and canonical_keyword(words[0]):
            return self._complete_statement(words, partial_word)
        entry, _ = level.find(words[0])
        if entry.name in ("help", "cd"):
            names = [name for found in level.table.values() for name in found.names]
            return [*names, *level.keywords, *HELP_TOPICS, "Overview", "Topics"] if entry.name == "help" else LEVELS
        if not entry.completes:
            return ()
        kind = entry.completes[min(len(words) - 1, len(entry.completes) - 1)]
        if kind == "preference" and "." in partial_word:
            return preferences_by_dotted_name()
        return self._complete_argument_kind(kind, words)

    def _complete_argument_kind(self, kind: str, words: Sequence[str]) -> Iterable[str]:
        if kind in _FIXED_COMPLETIONS:
            return _FIXED_COMPLETIONS[kind]
        if kind == "preference_value":
            return next(
                (place.choices for name, place in {**PREFERENCES, **preferences_by_dotted_name()}.items() if name in words[:2]),
                (),
            )
        if kind in ("decision", "transition"):
            from standfast.shell.past_decisions import SavedSchedulerInputs

            further = ("log", "save") if kind == "transition" and len(words) == 1 else ("live",)
            return (*(path.name.removesuffix(".bz2") for path in SavedSchedulerInputs().files), *further)
        if kind in ("draft", "draft_or_live"):
            return (*names(), *(("live",) if kind != "draft" else ()))
        if kind == "corosync_path":
            from standfast.config.known_keys import SECTIONS

            return [f"{section}.{name}" for section, keys in SECTIONS.items() if section for name in keys]
        if kind in ("script", "script_parameter", "form"):
            return _script_completions(kind, words, self._session.options.script_folders)
        if kind == "resource":
            return self._object_ids(("primitive", "group", "clone", "ms", "bundle"))
        if kind == "node":
            configuration = self._fetch_configuration()
            return configuration.node_names() if configuration is not None else ()
        if kind == "object":
            return (*self._object_ids(()), "changed", "type:", "tag:", "related:", "xml")
        if kind == "status":
            from standfast.shell.status_command import STATUS_KEYWORDS

            return (*STATUS_KEYWORDS, "--watch")
        return self._complete_agents(kind, words)

    def _complete_agents(self, kind: str, words: Sequence[str]) -> Iterable[str]:
        from standfast.host import installed_agents
        from standfast.shell.agent_lookup import list_agents

        if kind == "agent_class":
            return installed_agents.list_agent_classes()
        if kind == "provider":
            return installed_agents.providers()
        if kind != "agent":
            return ()
        found = list(list_agents("ocf"))
        found += [f"ocf:{provider}:{name}" for provider in installed_agents.providers() for name in list_agents("ocf", provider)]
        return [*found, *(f"stonith:{name}" for name in list_agents("stonith"))] if words else found

    def _complete_statement(self, words: Sequence[str], partial_word: str) -> Iterable[str]:
        """Return the completions for the next word of a configuration statement, such as `primitive` or `group`."""
        keyword = canonical_keyword(words[0])
        if keyword in OPTIONS_OF_SET:
            return _option_completions(OPTIONS_OF_SET[keyword], partial_word)
        if keyword in ("primitive", "rsc_template") and len(words) == 2:
            return self._complete_agents("agent", words)
        if keyword in ("primitive", "rsc_template") and len(words) > 2:
            return self._complete_primitive(words, partial_word)
        if keyword in ("group", "clone", "ms", "colocation", "order", "tag", "location", "rsc_ticket") and len(words) > 1:
            nodes = self._complete_argument_kind("node", words) if keyword == "location" else ()
            return (*self._object_ids(("primitive", "group", "clone", "ms")), *nodes, *_SECTION_KEYWORDS.get(keyword, ()))
        if keyword == "monitor":
            return self._object_ids(("primitive",))
        return _SECTION_KEYWORDS.get(keyword, ()) if len(words) > 1 or partial_word else ()

    def _complete_primitive(self, words: Sequence[str], partial_word: str) -> Iterable[str]:
        """Return the completions for the current section (`params`, `meta` or `op`) of a `primitive` statement."""
        parts = _SECTION_KEYWORDS["primitive"]
        section = _last_section_keyword(words)
        if section == "meta":
            return (*_option_completions(RESOURCE_META, partial_word), *parts)
        if section == "op":
            return _OPERATIONS if words[-1] == "op" else (*_option_completions(OPERATION_ATTRIBUTES, partial_word), *parts)
        names = [f"{parameter.name}=" for parameter in agent_parameters(words[2])] if section in ("", "params") else []
        given = {word.partition("=")[0] + "=" for word in words}
        return (*(name for name in names if name not in given), *parts)

    def _object_ids(self, keywords: Sequence[str]) -> list[str]:
        configuration = self._fetch_configuration()
        if configuration is None:
            return []
        return [item.name for item in configuration.objects() if not keywords or item.keyword in keywords]

    def _fetch_configuration(self) -> Configuration | None:
        if self._session.edit is not None:
            return self._session.edit.now
        if self._clock() - self._fetched_at >= CONFIGURATION_CACHE_TTL_S:
            self._fetched_at = self._clock()
            try:
                self._configuration = self._session.cluster.configuration()
            except Refused:
                self._configuration = None
        return self._configuration


def complete_command_line(arguments: str) -> list[str]:
    """Return the completions for a `crm` command typed in a shell such as bash. `arguments` is the text after `crm`."""
    words = arguments.split()
    begun = "" if not arguments or arguments[-1].isspace() else words.pop()
    words = skip_global_options(words)
    if not words and begun.startswith("-"):
        return _names_with_prefix(options_in_help(USAGE), begun)
    return Completer(Session(Output(is_interactive=False))).complete(" ".join([*words, begun]))


def _script_completions(kind: str, words: Sequence[str], folders: str) -> Iterable[str]:
    """Return the completions for an argument of a cluster script command.

    Depending on `kind`, they are the names of scripts, one script's parameters, or the names of saved parameter forms.
    """
    from standfast.crm_language.script_actions import parameters_of
    from standfast.shell.editing.run_script import ScriptFiles
    from standfast.shell.levels.configure_parts import saved_form_names

    if kind == "form":
        return saved_form_names()
    files = ScriptFiles(folders)
    if kind == "script":
        return files.names()
    try:
        return [f"{path}=" for path, parameter in parameters_of(files.load(words[1])) if not parameter.is_advanced]
    except Refused:
        return ()


def _last_section_keyword(words: Sequence[str]) -> str:
    """Return the last section keyword (such as `params`, `meta` or `op`) in a partial `primitive` statement, or ""."""
    return next((word for word in reversed(words) if word in _SECTION_KEYWORDS["primitive"]), "")


def _option_completions(table: Mapping[str, Option], partial_word: str) -> list[str]:
    """Return `NAME=` for each option. If the partial word already contains `=`, return that option's allowed values."""
    name, equals, _ = partial_word.partition("=")
    if equals:
        return [f"{name}={value}" for value in (table[name].choices if name in table else ())]
    return [f"{known}=" for known in table]


def _split_partial_line(text: str) -> list[str]:
    """Split an unfinished command line into words, tolerating an unclosed quote."""
    try:
        return shlex.split(text)
    except ValueError:
        return text.split()


def _names_with_prefix(names: Iterable[str], partial_word: str) -> list[str]:
    return sorted({name for name in names if name.startswith(partial_word)})
