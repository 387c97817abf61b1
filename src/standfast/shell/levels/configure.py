"""`crm configure` edits a copy of the configuration. Nothing changes in the cluster until the user commits.

Owns: the commands. Does not own: the grammar, edits and diffs (crm_language/), or the uncommitted state (configure_session.py).
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import ClassVar

from standfast.base.cib_values import is_true
from standfast.base.option_table import PROPERTIES
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Refused, Report, Severity, error, notice
from standfast.base.secret_values import secret_spans
from standfast.crm_language import configuration_edit as editing
from standfast.crm_language import configuration_text
from standfast.crm_language.configuration import ConfigObject
from standfast.crm_language.configuration_check import parameters_of
from standfast.crm_language.format_objects import name_that_decides_masking
from standfast.crm_language.grammar_tables import DEFAULT_ID_BY_KEYWORD, PROPERTY_SET_KEYWORDS
from standfast.crm_language.keepalived.markers import find_imported
from standfast.crm_language.lexer import statement_from_words
from standfast.crm_language.option_names import closest_option_name
from standfast.crm_language.removed_resources import removed_resources
from standfast.crm_language.statement_parser import KEYWORDS, Definition, canonical_keyword, parse, parse_text
from standfast.shell.agent_lookup import most_similar_agent_type, providers
from standfast.shell.command_files import read_commands
from standfast.shell.command_table import (
    Arity,
    Command,
    CommandCall,
    Level,
    command,
    exactly_one,
    one_or_more,
    split_flags,
    split_output_option,
    usage_error,
)
from standfast.shell.editing import commit_checks
from standfast.shell.editing.configuration_files import (
    APPLY_USAGE,
    empty_file_error,
    object_json,
    parse_xml_definitions,
    pipe_through_command,
    print_configuration,
    read_definitions_from_file,
    run_editor,
    upgrade_cib_schema,
)
from standfast.shell.editing.configure_session import (
    EditState,
    modgroup_definition,
    offer_to_restore_saved_edits,
    save_edits_for_recovery,
    set_value_at_path,
)
from standfast.shell.editing.fence_passwords import store_new_passwords
from standfast.shell.end_of_maintenance import may_commit_end_maintenance
from standfast.shell.hosts.declared_file_checks import report_first_copy
from standfast.shell.keyword_pages import KEYWORD_PAGES, OPTIONS_OF_SET, keyword_page
from standfast.shell.shell_output import write_file

OPTION_NAME_PATTERN = re.compile(r"[A-Za-z][\w-]*")
LOAD_METHODS = ("update", "replace", "push")
IGNORED_SETTING_CODES = ("scheduler.meta", "scheduler.constraint")


class ConfigureLevel(Level):
    """The `configure` level. `session.edit` holds the pending edit, which is loaded from the cluster on first use."""

    name = "configure"
    _plan_was_declined = False
    """True if the user did not confirm the last `commit --plan`. Leaving `configure` must then not commit those changes."""
    levels = (
        ("ra", "resource agents: list them and show their meta-data"),
        ("cib", "drafts of the whole configuration, in files"),
        ("cibstatus", "what if: a node lost, an operation failed"),
        ("template", "ready-made configurations to fill in"),
        ("assist", "rearrange several objects at once"),
        ("configure conflicts", "changes that were overruled by the other side of a split"),
        ("history", "what happened: failovers and how long they took, failures, changes"),
    )
    keywords: ClassVar[Mapping[str, str]] = {name: keyword_help_page.summary for name, keyword_help_page in KEYWORD_PAGES.items()}
    keyword_help_page = staticmethod(keyword_page)

    @property
    def edit(self) -> EditState:
        if self.session.edit is None:
            self.session.edit = self._restore_unsaved_edits() or EditState(self.cluster.configuration())
        return self.session.edit

    def _restore_unsaved_edits(self) -> EditState | None:
        """Offer to restore the edits that an earlier shell session left uncommitted.

        Return the edits if an interactive user accepts, otherwise None.
        """
        if not self.output.is_interactive or self.session.is_one_line:
            return None
        return offer_to_restore_saved_edits(self.output)

    def on_enter(self) -> bool:
        """Offer to restore the unsaved edits of an earlier session when the user enters `configure`.

        Asking any later would be unsafe: the user may be pasting statements by then, and one could be taken for the answer.
        """
        if self.session.edit is None:
            self.session.is_one_line = False
            self.session.edit = self._restore_unsaved_edits()
        return True

    def find(self, word: str) -> tuple[Command, Report | None]:
        """Return the command that `word` names. A configuration keyword such as `primitive` maps to the `define` command."""
        lowered = word.lower().replace("-", "_")
        if canonical_keyword(word):
            return self.table["define"], None

        try:
            entry, notice = super().find(word)
        except Refused:
            found = sorted(keyword for keyword in KEYWORDS if keyword.startswith(lowered))
            if len(found) != 1:
                raise
            notice = Report("shell.short", Severity.INFO, f'"{word}" is accepted as "{found[0]}"')
            return self.table["define"], notice
        if notice is not None and any(keyword.startswith(lowered) for keyword in KEYWORDS):
            found = sorted({entry.name, *(keyword for keyword in KEYWORDS if keyword.startswith(lowered))})
            remedy = f"did you mean {' or '.join(found)}?"
            raise Refused(error("shell.ambiguous", "No such command", "it is ambiguous", remedy))
        return entry, notice

    @command("KEYWORD ...", "define an object: primitive, group, clone, location, property, ... (crm configure help KEYWORD)")
    def do_define(self, call: CommandCall) -> bool:
        statement = call.statement or statement_from_words([call.name, *call.words])
        keyword = canonical_keyword(call.name)
        if not keyword:  # The first word is not a full keyword, so treat it as an abbreviation.
            keyword = next(found for found in sorted(KEYWORDS) if found.startswith(call.name.lower().replace("-", "_")))
            statement = call.statement or statement_from_words([keyword, *call.words])
            statement = replace(statement, tokens=(replace(statement.tokens[0], text=keyword), *statement.tokens[1:]))
        if keyword in PROPERTY_SET_KEYWORDS and not call.words:
            raise usage_error(f"{keyword} NAME=VALUE..., or {keyword} NAME to see its value", "Expected an option")
        if keyword in PROPERTY_SET_KEYWORDS and self._is_option_query(keyword, call.words):
            return all(self._show_option(keyword, name) for name in call.words)
        # Drop the comments of a statement that the user typed, as crmsh does, because the cluster does not store them.
        definition = replace(parse(statement, providers), comments=())
        definition = self._without_missing_members(definition)
        definition, omissions = self.session.complete_definition(self.edit.now, definition)
        output = self.output
        try:
            output.print_reports((*self.edit.add(definition), *omissions))
        except Refused as refused:
            if output.is_interactive or self.session.is_one_line or refused.reports[0].code != "crm.no-resource":
                raise
            self.edit.defer_definition(definition)
        if keyword in PROPERTY_SET_KEYWORDS and _is_meant_for_any_set(definition, call.words[0]):
            self._let_options_apply(definition)
        # Report the new object's faults at once, so that the user can fix them before the commit.
        if output.is_interactive and not self.session.is_one_line:
            from standfast.shell.editing.configuration_faults import problems_of_new_object

            for report in problems_of_new_object(self.edit.now, definition.ident):
                near = most_similar_agent_type(call.words[1]) if report.code == "crm.no-agent" else ""
                remedy = f"did you mean {near}?" if near else report.remedy
                output.say(report._replace(severity=Severity.WARNING, remedy=remedy))
        return True

    def _let_options_apply(self, typed: Definition) -> None:
        from standfast.shell.editing.configuration_attributes import definitions_that_let_options_apply

        for further in definitions_that_let_options_apply(self.edit.now, typed):
            names = ", ".join(pair.get("name") or "" for pair in further.element)
            self.output.print_reports(self.edit.add(further))
            self.output.info(f"also set in {further.ident}, because {typed.ident} has a rule or is overridden: {names}")

    def _without_missing_members(self, definition: Definition) -> Definition:
        """Drop nonexistent members from a group or tag definition if --force is set, and return the definition."""
        if self.is_forced:
            definition, notices = editing.drop_missing_group_members(self.edit.now, definition)
            self.output.print_reports(notices)
        return definition

    def _is_option_query(self, keyword: str, words: Sequence[str]) -> bool:
        """Return True if the words query options (`property NAME`) instead of setting them (`property NAME=VALUE`)."""
        known = OPTIONS_OF_SET[keyword]
        return bool(words) and (
            all(word in known for word in words) or (len(words) == 1 and bool(OPTION_NAME_PATTERN.fullmatch(words[0])))
        )

    def _configured_option_value(self, keyword: str, name: str) -> str | None:
        """Return the value of a cluster property or a resource or operation default, or None if it is not set.

        The option is also looked up under its alternative names. If several sets define it, the one with the default id (such
        as `cib-bootstrap-options`) wins.
        """
        sets = [item for item in self.edit.now.objects() if item.keyword == keyword]
        sets.sort(key=lambda item: item.ident != DEFAULT_ID_BY_KEYWORD[keyword])
        for each in names_of_option(name):
            for pair in (pair for item in sets for pair in item.element.iterchildren("nvpair")):
                if pair.get("name") == each:
                    return pair.get("value") or ""
        return None

    def _show_option(self, keyword: str, name: str) -> bool:
        """Print an option's value, or its default if it is not set. Raise Refused if it has neither."""
        value = self._configured_option_value(keyword, name)
        if value is not None:
            self.output.write(value)
            return True
        option = OPTIONS_OF_SET[keyword].get(name)
        if option is None or not option.default:
            meant = closest_option_name(name, OPTIONS_OF_SET[keyword])
            remedy = f"did you mean {meant}?" if meant and meant != name else f"to set it: {keyword} {name}=VALUE"
            raise Refused(error("crm.no-property", f"{name}: Property not set", "", remedy))
        self.output.write(option.default)
        return True

    @command(
        "delete [-f|--force] ID...",
        "delete objects",
        "rm",
        completes=("object",),
        destructive=True,
        options={"-f, --force": "stop a running resource, and then delete it; otherwise a running resource is refused"},
    )
    def do_delete(self, call: CommandCall) -> bool:
        names = [word for word in call.words if word not in ("-f", "--force")]
        is_forced = self.is_forced or len(names) < len(call.words)
        if not names:
            raise usage_error("delete [-f|--force] ID...", "Expected at least one object")
        running = self._running_resources(names)
        if running and is_forced:
            commit_checks.stop_resources_before_deletion(self.session, self.edit, running)
            running = frozenset()
        notices = self.edit.replace(editing.delete(self.edit.now, names, running, is_forced))
        self.output.print_reports(notices)
        return True

    @command("rename OLD NEW", "rename an object", completes=("object",), takes=Arity(2, 2))
    def do_rename(self, call: CommandCall) -> bool:
        old, new = call.words
        self.edit.replace(editing.rename(self.edit.now, old, new, self._running_resources([old])))
        return True

    @command(
        "modgroup GROUP add ID [after ID|before ID]\nmodgroup GROUP remove ID",
        "add or remove a member of a group",
        completes=("object",),
    )
    def do_modgroup(self, call: CommandCall) -> bool:
        now = self.edit.now
        match call.words:
            case (_, "add" | "remove", _) | (_, "add" | "remove", _, "after" | "before", _):
                definition = self._without_missing_members(modgroup_definition(now, call.words))
            case _:
                raise usage_error("modgroup GROUP add ID [after ID|before ID] | modgroup GROUP remove ID")
        self.edit.replace(editing.load(self.edit.now, [definition], editing.LoadMethod.UPDATE))
        return True

    @command("set ID.[OP.][INTERVAL.]NAME VALUE", "set one value of an object", takes=Arity(2, 2))
    def do_set(self, call: CommandCall) -> bool:
        """Set one value of an object, as in `set vip.ip 10.0.0.1` or `set vip.monitor.timeout 30s`."""
        set_id, _, name = call.words[0].partition(".")
        keyword = next((keyword for keyword in PROPERTY_SET_KEYWORDS if DEFAULT_ID_BY_KEYWORD[keyword] == set_id), "")
        if keyword and name in OPTIONS_OF_SET[keyword] and self._configured_option_value(keyword, name) is None:
            # crmsh's `cluster init` writes some options, such as op-options.timeout, so its scripts expect to find them.
            return self.do_define(CommandCall(keyword, (f"{name}={call.words[1]}",)))
        after = self.edit.now.copy()
        set_value_at_path(after, *call.words)
        self.edit.now = after
        return True

    @command("show [xml] [ID|changed|type:T|tag:T|related:ID|obscure:GLOB]...", "show the configuration", completes=("object",))
    def do_show(self, call: CommandCall) -> bool:
        words, form = split_output_option(call.words)
        is_xml = bool(words) and words[0] == "xml"
        obscured = tuple(word.removeprefix("obscure:") for word in words if word.startswith("obscure:"))
        hidden = obscured or self.session.mask_patterns
        chosen = [word for word in words[is_xml:] if not word.startswith("obscure:")]
        changed = self.edit.changed_ids if "changed" in chosen else frozenset()
        objects = configuration_text.select(self.edit.now, chosen, changed)
        if form == "json" or (not form and self.session.options.wants_json):
            shown = [
                object_json(item, configuration_text.show(self.edit.now, [item], hidden, providers), hidden) for item in objects
            ]
            self.session.write_json({"version": self.edit.now.version, "objects": shown})
        elif is_xml:
            self.output.write(configuration_text.format_as_xml(self.edit.now, objects if chosen else None, hidden))
        else:
            print_configuration(self.output, self.edit.now, objects, hidden, is_whole=not chosen)
        return True

    @command("save [xml] [ID...] FILE", "write the configuration to a file", completes=("file",), takes=one_or_more("a file"))
    def do_save(self, call: CommandCall) -> bool:
        """Write the configuration to a file. Secret values are not masked."""
        *words, name = call.words
        objects, text, _ = self._selected_objects(words)
        if name == "-":
            self.output.write(text)
        else:
            pairs = [pair for item in objects for pair in item.element.iter("nvpair", "recipient")]
            write_file(
                name,
                text,
                is_secret=any(secret_spans(name_that_decides_masking(pair), pair.get("value") or "") for pair in pairs),
            )
        return True

    @command("verify", "check the pending configuration for errors")
    def do_verify(self, _call: CommandCall) -> bool:
        """Run the semantic and scheduler checks on the whole configuration.

        An error makes the command fail. As in crmsh, so does a meta attribute or a constraint that the scheduler ignores.
        """
        from standfast.shell.editing.configuration_faults import faults, verifiable_part
        from standfast.shell.simulate_command import schema_and_scheduler_problems

        missing = self.edit.apply_deferred_definitions()
        configuration = verifiable_part(self.session, self.edit.now)
        complaints = schema_and_scheduler_problems(self.session, configuration)
        reports = (*missing, *faults(configuration), *complaints)
        self.output.print_reports(reports)
        is_setting_ignored = any(report.code in IGNORED_SETTING_CODES for report in complaints)
        return not is_setting_ignored and not any(report.severity is Severity.ERROR for report in reports)

    @command(
        "simulate [nograph] [v...] [scores] [utilization] [actions]",
        "show what the cluster would do with the pending changes",
        "ptest",
        completes=("simulate",),
    )
    def do_simulate(self, call: CommandCall) -> bool:
        """Simulate the pending changes on a copy of the live CIB, or of the status edited in `cibstatus`."""
        from standfast.shell.simulate_command import replace_configuration_section, simulate
        from standfast.shell.simulated_status import cib_for_simulation

        return simulate(self.session, replace_configuration_section(cib_for_simulation(self.session), self.edit.now), call.words)

    @command("graph [dot [FILE [IMAGE_FORMAT]]]", "draw the resources and constraints, for graphviz", completes=("graph", "file"))
    def do_graph(self, call: CommandCall) -> bool:
        """Draw the configuration in a window, or write it as a dot or image file. A FILE of `-` means standard output."""
        from standfast.shell.editing.dot_pictures import run_graph_command

        return run_graph_command(self.edit.now, call.words, self.output)

    @command(
        "get-property [-t|--true] NAME...",
        "print cluster properties",
        "get_property",
        options={"-t, --true": "print each value as true or false"},
    )
    def do_get_property(self, call: CommandCall) -> bool:
        names = [word for word in call.words if word not in ("-t", "--true")]
        if not names:
            raise usage_error("get-property [-t|--true] NAME...")
        if len(names) == len(call.words):
            return all(self._show_option("property", name) for name in names)
        for name in names:
            value = self._configured_option_value("property", name)
            if value is None:
                value = PROPERTIES[name].default if name in PROPERTIES else ""
            self.output.write("true" if is_true(value) else "false")
        return True

    @command("load [xml] update|replace|push FILE|-", "load the configuration from a file", completes=("method", "file"))
    def do_load(self, call: CommandCall) -> bool:
        """Load a configuration file into the pending edit.

        `update` merges objects by id. `replace` first erases everything except nodes. `push` merges, then deletes the objects
        that the file does not contain. A text of `standfast import` also replaces what an earlier import has made,
        and asks before it deletes anything, unless you add --yes.
        """
        words, is_agreed = split_flags([word for word in call.words if word != "xml"], "--yes")
        if len(words) != 2 or words[0] not in LOAD_METHODS:
            raise usage_error("load [xml] update|replace|push FILE|-")
        definitions = read_definitions_from_file(words[1], is_xml=True if "xml" in call.words else None)
        method = editing.LoadMethod(words[0])
        if not definitions and method is not editing.LoadMethod.UPDATE:
            raise empty_file_error(words[1], method.value)
        if not definitions:
            self.output.warn(f"{words[1]} defines no object: nothing was loaded")
        if method is editing.LoadMethod.UPDATE and (imported := find_imported(definitions)):
            from standfast.shell.editing.imported_text import apply_imported

            definitions = tuple(apply_imported(self.session, imported, is_agreed=is_agreed))
        is_guarded = method is not editing.LoadMethod.UPDATE and not self.is_forced
        running = self.cluster.running_managed_resources() if is_guarded else frozenset()
        self.output.print_reports(self.edit.replace(editing.load(self.edit.now, definitions, method, (), running)))
        return True

    @command(
        APPLY_USAGE,
        "make the cluster match a file, and show what changes",
        completes=("file",),
        notes=(
            "The file is the whole configuration, so resources that it lacks are stopped and deleted. The command asks before"
            " it deletes anything. Standby, maintenance and moves stay. A line `script NAME PARAMETER=VALUE...` stands for "
            "the objects that crm script run makes. With - for FILE, the text is read from standard input."
        ),
        options={
            "--check": "only show what would change; exit with 2 if anything differs",
            "--yes": "delete without asking, as a script must",
            "--force": "like --yes, even if that deletes every running resource, or one that is in maintenance",
            "--source NAME": (
                "the file is only a part of the configuration: delete only what the previous file with this NAME declared"
            ),
            "--exclusive": "with --source: also delete everything else that the file lacks",
            "--vip ADDRESS/PREFIX": (
                "with --source: declare the failover IP ha-vip. A change by hand stays until this value changes"
            ),
        },
    )
    def do_apply(self, call: CommandCall) -> bool:
        """Make the cluster match a file at once, without a separate `commit`."""
        from standfast.shell.editing.apply_command import apply_file

        if self.session.edit is not None and self.session.edit.has_changes:
            raise Refused(error("shell.pending", "there are changes pending", "", "commit or refresh first"))
        self.session.edit = None
        return apply_file(self.session, call.words)

    @command("edit [xml] [ID|changed|...]...", "edit the configuration with $EDITOR", completes=("object",))
    def do_edit(self, call: CommandCall) -> bool:
        """Edit objects in the user's editor, and reopen it until the text is valid or discarded.

        Running resources cannot be deleted in this way.
        """
        objects, before, is_xml = self._selected_objects(call.words)
        with tempfile.NamedTemporaryFile("w+", suffix=".xml" if is_xml else ".crm", prefix="crm-", encoding="utf-8") as file:
            file.write(before)
            file.flush()
            while True:
                run_editor(file.name)
                try:
                    text = read_commands(file.name)
                    if text == before:
                        return True
                    self._apply_edited_text(text, objects, is_xml=is_xml)
                except Refused as refused:
                    self.output.print_reports(refused.reports, "configure.edit")
                    # With --force or without a terminal, nobody can be asked whether to edit again, so give up.
                    if self.is_forced or not self.output.ask("Edit or discard changes (yes to edit, no to discard)"):
                        return False
                else:
                    return True

    @command(
        "filter PROGRAM [xml] [ID|changed|...]...",
        "change objects with a program such as sed",
        completes=("none", "object"),
        takes=one_or_more("a program"),
    )
    def do_filter(self, call: CommandCall) -> bool:
        """Pipe the selected objects, one per line, through the shell command PROGRAM, and replace them with its output."""
        objects, text, is_xml = self._selected_objects(call.words[1:])
        text = text if is_xml else text.replace(" \\\n\t", " ")
        changed = pipe_through_command(text, call.words[0])
        if changed != text:
            self._apply_edited_text(changed, objects, is_xml=is_xml)
        return True

    def _selected_objects(self, words: Sequence[str]) -> tuple[Sequence[ConfigObject], str, bool]:
        """Select the configuration objects that the arguments `[xml] [ID...]` name.

        Return the objects, their text (with secret values visible), and whether that text is XML.
        """
        now, is_xml = self.edit.now, bool(words) and words[0] == "xml"
        objects = configuration_text.select(now, words[is_xml:], self.edit.changed_ids)
        text = (
            configuration_text.format_as_xml(now, objects)
            if is_xml
            else configuration_text.show(now, objects, (), providers) + "\n"
        )
        return objects, text, is_xml

    def _apply_edited_text(self, text: str, objects: Sequence[ConfigObject], *, is_xml: bool) -> None:
        definitions = parse_xml_definitions(text.encode(), "edit") if is_xml else parse_text(text, "edit", providers)
        running = frozenset() if self.is_forced else self._running_resources([item.ident for item in objects])
        changed = editing.load(self.edit.now, definitions, editing.LoadMethod.EDIT, objects, running)
        self.output.print_reports(self.edit.replace(changed))
        if any(definition.comments for definition in definitions):
            what, remedy = (
                "comments are dropped on commit: the cluster does not store them",
                'a resource keeps its description="..."',
            )
            self.output.say(notice("crm.comment", what, "", remedy))

    @command(
        "validate-all RSC",
        "have a resource's agent validate its parameters",
        completes=("resource",),
        takes=exactly_one("one resource"),
    )
    def do_validate_all(self, call: CommandCall) -> bool:
        from standfast.shell.manual_agent_actions import agent_name, require_primitive, validate

        element = require_primitive(self.edit.now, call.words[0])
        return validate(self.output, call.words[0], agent_name(element), parameters_of(element))

    @command(
        "rsctest RSC... [NODE...]",
        "let agents start and stop resources, bypassing the cluster",
        completes=("resource", "node"),
        destructive=True,
    )
    def do_rsctest(self, call: CommandCall) -> bool:
        """Test resources by running their agents directly, on one node after another. The resources must be stopped."""
        from standfast.shell.manual_agent_actions import test_start_and_stop_resources

        return test_start_and_stop_resources(self.session, self.edit.now, call.words, is_committed=not self.edit.has_changes)

    @command(
        "default-timeouts RSC...",
        "give operations the timeouts that the agent advises",
        completes=("resource",),
        takes=one_or_more("at least one resource"),
    )
    def do_default_timeouts(self, call: CommandCall) -> bool:
        """Set operation timeouts to the agent's advised values, adding start and stop operations if they are missing."""
        from standfast.shell.manual_agent_actions import apply_advised_timeouts

        after = self.edit.now.copy()
        for name in call.words:
            apply_advised_timeouts(after, name)
        self.edit.now = after
        return True

    @command("schema [VERSION]", "show the schema of the configuration, or change it", takes=Arity(0, 1))
    def do_schema(self, call: CommandCall) -> bool:
        from standfast.shell.editing.schema_choice import change_schema

        if call.words:
            change_schema(self.session, call.words[0])
        else:
            self.output.write(self.edit.now.root.get("validate-with") or "none")
        return True

    @command("upgrade [force]", "upgrade the configuration to the current schema", completes=("force",))
    def do_upgrade(self, call: CommandCall) -> bool:
        """Upgrade the CIB schema immediately instead of at the next commit. Refuse if there are pending changes."""
        if call.words not in ((), ("force",)):
            raise usage_error("upgrade [force]")
        if self.edit.has_changes:
            raise Refused(error("shell.pending", "there are changes pending", "", "commit or refresh first"))
        upgrade_cib_schema(self.session)
        self.session.edit = None
        return True

    @command(
        "commit [--plan] [force]",
        "make the changes take effect",
        completes=("force",),
        options={"--plan": "show what the cluster would do, and ask; without a terminal, commit only if forced"},
    )
    def do_commit(self, call: CommandCall) -> bool:
        """Check the pending changes and commit them. If there are errors, ask the user whether to continue."""
        if not self.edit.has_changes:
            self.output.info("apparently there is nothing to commit")
            return True
        is_forced = "force" in call.words or self.is_forced
        self._plan_was_declined = False
        if "--plan" in call.words:
            from standfast.shell.editing.change_forecast import forecast_of_edit, refuse_if_plan_changed
            from standfast.shell.why_and_what_if import warn_if_change_reduces_fault_tolerance

            shown = forecast_of_edit(self.session, self.edit.base, self.edit.now)
            self.output.write("\n".join(["When this is committed:", *shown.lines()]))
            warn_if_change_reduces_fault_tolerance(self.session, self.edit.now.configuration)
            if not (is_forced or self.output.ask("Do you want to commit")):
                self.output.info("nothing was committed")
                self._plan_was_declined = True
                return False
            if not is_forced:
                refuse_if_plan_changed(self.session, shown, forecast_of_edit(self.session, self.edit.base, self.edit.now))
        return self._commit(is_forced=is_forced, was_planned="--plan" in call.words)

    @command("refresh", "drop the changes and read the configuration again")
    def do_refresh(self, _call: CommandCall) -> bool:
        edit = self.session.edit
        asks = edit is not None and edit.has_changes and self.output.is_interactive
        if asks and not self.output.ask("All changes will be dropped. Do you want to proceed"):
            return False
        self.session.edit = None
        return bool(self.edit)

    @command(
        "erase [nodes]", "delete everything but the nodes; nodes: delete only the nodes", completes=("nodes",), destructive=True
    )
    def do_erase(self, call: CommandCall) -> bool:
        """Delete everything except the node definitions. `erase nodes` deletes only the node definitions, but the members of
        the running cluster remain listed.
        """
        if call.words not in ((), ("nodes",)):
            raise usage_error("erase [nodes]")
        if call.words:
            self.edit.replace(editing.delete(self.edit.now, [item.ident for item in self.edit.now.nodes()]))
            return True
        running = frozenset() if self.is_forced else self.cluster.running_managed_resources()
        self.edit.replace(editing.load(self.edit.now, (), editing.LoadMethod.REPLACE, (), running))
        return True

    def leave(self) -> bool:
        """Handle pending changes on leaving the level: ask an interactive user whether to commit, otherwise commit them."""
        edit, output = self.session.edit, self.output
        was_only_shown, self._plan_was_declined = self._plan_was_declined and not output.is_interactive, False
        if edit is None or not edit.has_changes or was_only_shown:
            self.session.edit = None
            return True
        if output.is_interactive and not self.session.is_one_line:
            changed = configuration_text.select(edit.now, ["changed"], edit.changed_ids)
            output.write(configuration_text.show(edit.now, changed, self.session.mask_patterns, providers))
            answer = output.answer("There are changes pending. Do you want to commit them")
            if answer is None:
                save_edits_for_recovery(edit.base, edit.now)
                output.info("the changes were kept: crm configure offers them again")
            if not answer:
                self.session.edit = None
                return True
        if not self._commit(is_forced=self.is_forced):
            return False
        self.session.edit = None
        return True

    def discard_pending_state(self) -> None:
        """Discard the uncommitted changes, so that a `crm configure` command that failed has no partial effect."""
        self.session.edit = None

    def _commit(self, *, is_forced: bool, was_planned: bool = False) -> bool:
        from standfast.shell.editing.data_gate import refuse_data_risks

        edit = self.edit
        output = self.output
        missing = edit.apply_deferred_definitions()
        refuse_data_risks(edit.base, edit.now)
        reports = (*missing, *self.problems_in_pending_edit())
        output.print_reports(reports, "configure")
        has_errors = any(report.severity is Severity.ERROR for report in reports)
        if has_errors and is_forced:
            output.info("commit forced")
        elif has_errors and not output.ask("Do you still want to commit"):
            refusal = error("crm.not-committed", "nothing was committed", "the errors above", "fix them, or crm --force")
            output.say(refusal, "configure.commit")
            return False
        if not (has_errors or is_forced or commit_checks.confirm_if_rule_stops_resource(self.session, edit)):
            return False
        if not (has_errors or is_forced or was_planned or commit_checks.confirm_if_resilience_drops(self.session, edit)):
            return False
        if not (is_forced or may_commit_end_maintenance(self.session, edit.base.root, edit.now.root)):
            return False
        gone = removed_resources(edit.base, edit.now)
        before = edit.base
        commit_checks.settle_what_clones_need(self.session, edit)
        store_new_passwords(self.session, edit.base, edit.now)
        done = self.session.run_and_wait(lambda: edit.commit(self.cluster, is_forced=is_forced))
        commit_checks.warn_of_running_orphans(self.session, gone)
        commit_checks.report_changed_patience(self.session, before, edit.base)
        report_first_copy(self.session, before, edit.base)
        return done and not missing

    def problems_in_pending_edit(self) -> tuple[Report, ...]:
        """Return the errors and warnings that committing the pending edit would report."""
        from standfast.shell.editing.configuration_faults import problems_after_change

        found = problems_after_change(self.session, self.edit.base, self.edit.now, self.edit.changed_ids)
        if any(report.severity is Severity.ERROR for report in found):
            return found
        from standfast.shell.simulate_command import new_errors_that_disable_resources

        return (*found, *new_errors_that_disable_resources(self.session, self.edit.base, self.edit.now, self.edit.changed_ids))

    def _running_resources(self, names: Sequence[str]) -> frozenset[str]:
        return commit_checks.resources_stopped_by_deletion(self.session, self.edit, names)


def _is_meant_for_any_set(options: Definition, first_word: str) -> bool:
    """Return True if a statement such as `property` gives only options: neither the id of their set, nor a rule or a score."""
    has_only_options = options.element.keys() == ["id"] and options.element.find("rule") is None
    return has_only_options and options.ident == DEFAULT_ID_BY_KEYWORD[options.keyword] and options.ident not in first_word
