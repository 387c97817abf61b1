"""The sublevels of `crm configure`: `assist`, `conflicts` and `template`.

`assist` automates edits that need several statements. `conflicts` shows changes that were overruled when a network partition
healed. `template` turns a script's parameters into a form, which the user fills in and applies.
"""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Iterator, Sequence
from itertools import count
from typing import TYPE_CHECKING

from lxml import etree

from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, Severity, error
from standfast.cib import merge_conflicts
from standfast.cib.change_format import Change, Origin
from standfast.cib.cib_document import Cib
from standfast.crm_language import cluster_script
from standfast.crm_language import configuration_edit as editing
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.lexer import statement_from_words
from standfast.crm_language.script_actions import ScriptStep, expand_script_steps, parameters_of
from standfast.crm_language.statement_parser import parse, parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.command_files import read_commands
from standfast.shell.command_table import CommandCall, Level, command, one_or_more, split_flags, split_output_option, usage_error
from standfast.shell.editing.configuration_files import run_editor
from standfast.shell.editing.run_script import ScriptFiles, add_definitions_to_pending_edit
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.manual_agent_actions import agent_name
from standfast.shell.preferences import user_preferences_path
from standfast.shell.shell_output import unwritable_file_error

if TYPE_CHECKING:
    from standfast.cib.change_format import Operation
    from standfast.cib.merge_conflicts import ConflictRecord


_SHAREABLE_ATTRIBUTE_SET_TAGS = ("instance_attributes", "meta_attributes")
ID_SUFFIX_NUMBER_MAX = 10_000

_NEW_USAGE = "new [FORM] TEMPLATE... [params NAME=VALUE...]"
_APPLY_USAGE = "apply [update|replace] [FORM]"
_FORM_NAME_PATTERN = re.compile(r"[\w][\w.-]{0,99}")


class AssistLevel(Level):
    """The commands of `crm configure assist`, each of which changes several objects at once. The changes need a commit."""

    name = "assist"

    @command(
        "template RSC...",
        "let primitives of one agent share a template",
        completes=("resource",),
        takes=one_or_more("at least one primitive"),
    )
    def do_template(self, call: CommandCall) -> bool:
        """Create a template for the primitives, and move their common parameters and meta attributes into it."""
        edit = ConfigureLevel(self.session).edit
        elements = [_find_primitive(edit.now, name) for name in dict.fromkeys(call.words)]
        if any(element.get("template") for element in elements):
            remedy = "crm configure show type:rsc_template"
            raise Refused(error("assist.template", "one of them already has a template", "", remedy))

        agents = {agent_name(element) for element in elements}
        if len(agents) > 1:
            raise Refused(error("assist.agents", "a template is for one agent", f"these have {', '.join(sorted(agents))}"))

        name = _unused_id(edit.now, f"template-{(elements[0].get('type') or '').lower()}-")
        words = ["rsc_template", name, agents.pop()]
        for kind, keyword in zip(_SHAREABLE_ATTRIBUTE_SET_TAGS, ("params", "meta"), strict=True):
            pairs = [f"{key}={value}" for key, value in _shared_name_value_pairs(elements, kind)]
            words += [keyword, *pairs] if pairs else []

        edit.add(parse(statement_from_words(words), providers))
        after = edit.now.copy()
        for element in (_find_primitive(after, item.get("id") or "") for item in elements):
            _attach_template(
                element, name, {kind: dict(_shared_name_value_pairs(elements, kind)) for kind in _SHAREABLE_ATTRIBUTE_SET_TAGS}
            )
        edit.now = after
        self.output.info(f"template {name} created: commit to apply it")
        return True

    @command(
        "weak-bond RSC RSC...", "keep resources on one node, though none follows another", "resource", completes=("resource",)
    )
    def do_weak_bond(self, call: CommandCall) -> bool:
        """Colocate the resources with a new dummy resource, so that they share a node but do not depend on each other."""
        if len(call.words) < 2:
            raise usage_error("weak-bond RSC RSC...", "Expected at least two primitives")
        edit = ConfigureLevel(self.session).edit
        for name in call.words:
            _find_primitive(edit.now, name)
        dummy, constraint = _unused_id(edit.now, "place-dummy-"), _unused_id(edit.now, "place-constraint-")
        for words in (
            ("primitive", dummy, "ocf:heartbeat:Dummy"),
            ("colocation", constraint, "inf:", "(", *call.words, ")", dummy),
        ):
            self.output.print_reports(edit.add(parse(statement_from_words(words), providers)))
        self.output.info(f"{constraint} and {dummy} created: commit to apply them")
        return True


def _find_primitive(configuration: Configuration, name: str) -> etree._Element:
    element = configuration.find_resource(name)
    if element is None or element.tag != "primitive":
        raise Refused(error("shell.no-primitive", f"there is no primitive {name}", "", "crm configure show type:primitive"))
    return element


def _unused_id(configuration: Configuration, prefix: str) -> str:
    return next(
        f"{prefix}{number}" for number in range(1, ID_SUFFIX_NUMBER_MAX) if configuration.find(f"{prefix}{number}") is None
    )


def _shared_name_value_pairs(elements: list[etree._Element], set_tag: str) -> list[tuple[str, str]]:
    """Return the name/value pairs that all `elements` have in their attribute sets with the tag `set_tag`.

    Return no pairs if any element has several such sets, or a set with a rule.
    """
    found: list[dict[str, str]] = []
    for element in elements:
        sets = element.findall(set_tag)
        pairs = sets[0].findall("nvpair") if len(sets) == 1 and len(sets[0]) == len(sets[0].findall("nvpair")) else []
        found.append({pair.get("name") or "": pair.get("value") or "" for pair in pairs if pair.get("name")})
    return [pair for pair in found[0].items() if all(pair in other.items() for other in found[1:])] if len(found) > 1 else []


def _attach_template(element: etree._Element, template: str, shared: dict[str, dict[str, str]]) -> None:
    """Make a primitive refer to a template, and remove the attributes that it inherits from the template."""
    for name in ("class", "provider", "type"):
        element.attrib.pop(name, None)
    element.set("template", template)
    for kind, pairs in shared.items():
        for found in element.findall(kind) if pairs else ():
            for pair in [pair for pair in found.iterchildren("nvpair") if pair.get("name") in pairs]:
                found.remove(pair)
            if not len(found):
                element.remove(found)


class OverruledChangesLevel(Level):
    """The commands of `crm configure conflicts`, which take effect immediately, without a commit.

    If both sides of a network split changed the same setting, one change is overruled when they merge. These
    commands handle such changes.
    """

    name = "conflicts"

    @command("show [-o json]", "show the overruled changes, and the commands that restore them", "list", completes=("none",))
    def do_show(self, call: CommandCall) -> bool:
        words, form = split_output_option(call.words)
        if words:
            raise usage_error("show [-o json]")
        found = merge_conflicts.read_conflict_records(self.cluster.cib())
        if form == "json" or (not form and self.session.options.wants_json):
            self.session.write_json([each._asdict() for each in found])
            return True
        for each in found:
            self.output.write(f"{each.id}  {each.one_line_description()}")
        if found:
            self.output.info("crm configure conflicts take ID restores the other value, keep ID keeps the current one")
        else:
            self.output.info("there are no conflicts")
        return True

    @command(
        "take ID [--plan]",
        "restore the overruled value",
        completes=("none",),
        options={"--plan": "first show what the cluster would do, and ask"},
    )
    def do_take(self, call: CommandCall) -> bool:
        """Restore a configuration change that was overruled when the two sides of a network split were merged."""
        cib = self.cluster.cib()
        words, is_asked = split_flags(call.words, "--plan")
        chosen = _selected_conflict(cib, words, self.table["take"].usage)
        if not chosen.patch:
            why = "it is too large, or would no longer be a valid configuration"
            remedy = f"the whole configuration of {chosen.node} is in dropped/ in its state directory"
            raise Refused(error("shell.conflict-lost", f"{chosen.thing} cannot be restored automatically", why, remedy))
        operations = merge_conflicts.operations_to_restore_losing_value(cib, chosen)
        if is_asked and not self._confirm_plan(cib, operations):
            return False
        return self._apply_cib_operations(operations)

    @command("keep ID", "keep the current value, and discard the overruled one", completes=("none",))
    def do_keep(self, call: CommandCall) -> bool:
        """Accept the current value for a change that was overruled after a network split, and delete the conflict's record."""
        cib = self.cluster.cib()
        return self._apply_cib_operations(
            (merge_conflicts.operation_to_delete_conflict(cib, _selected_conflict(cib, call.words, "keep ID").id),)
        )

    def on_enter(self) -> bool:
        return self.do_show(CommandCall("show", ()))

    def _confirm_plan(self, cib: etree._Element, operations: tuple[Operation, ...]) -> bool:
        from standfast.cib.apply_change import apply
        from standfast.shell.why_and_what_if import predict_configuration_change

        after = Cib(copy.deepcopy(cib))
        apply(after, Change(operations, Origin()))
        predict_configuration_change(self.session, after.configuration, "When this is restored:")
        if self.is_forced or self.output.ask("Do you want to restore it"):
            return True
        self.output.info("nothing was changed")
        return False

    def _apply_cib_operations(self, operations: tuple[Operation, ...]) -> bool:
        rows = [{"kind": each.kind.value, "scope": each.scope, "xml": each.xml} for each in operations]
        self.cluster.apply(rows)
        return True


def _selected_conflict(cib: etree._Element, words: Sequence[str], usage: str) -> ConflictRecord:
    if len(words) != 1:
        raise usage_error(usage, "Expected the id of a conflict")
    found = merge_conflicts.read_conflict_records(cib)
    for each in found:
        if each.id == words[0].removeprefix(merge_conflicts.CONFLICT_ID_PREFIX):
            return each
    remedy = f"there is {', '.join(each.id for each in found)}" if found else "there is none"
    raise Refused(error("shell.no-conflict", f"no conflict {words[0]}", "", remedy), exit_code=105)


class TemplateLevel(Level):
    """The `template` level, which creates configurations from forms that the user fills in.

    A form is a file with a `script NAME` line and `PARAMETER=VALUE` lines.
    """

    name = "template"

    def __init__(self, session: CommandContext) -> None:
        super().__init__(session)
        self._in_use = ""

    @property
    def files(self) -> ScriptFiles:
        return ScriptFiles(self.session.options.script_folders)

    @command("list [templates|configs]", "list templates, and the forms created from them", completes=("template_words",))
    def do_list(self, call: CommandCall) -> bool:
        """List the available templates (the cluster scripts of `crm script list`) and the parameter forms made from them."""
        if call.words not in ((), ("templates",), ("configs",)):
            raise usage_error("list [templates|configs]")
        texts = {"templates": "\n".join(self.files.names()), "configs": "\n".join(saved_form_names())}
        if call.words:
            self.output.write(texts[call.words[0]])
        else:
            self.output.write(f"Templates:\n{texts['templates']}\n\nForms:\n{texts['configs']}".rstrip())
        return True

    @command(_NEW_USAGE, "make a form of one or more templates", completes=("none", "script"))
    def do_new(self, call: CommandCall) -> bool:
        """Create a form (a file of parameters to fill in) from the named templates, and make it the current form.

        The form's name is also used as the id of the resources.
        """
        words = list(call.words)
        values = words[words.index("params") + 1 :] if "params" in words else []
        names = words[: words.index("params")] if "params" in words else words
        if not names or not all("=" in value for value in values):
            raise usage_error(_NEW_USAGE, "Expected a template")
        files = self.files
        if len(names) == 1:
            files.load(names[0])
            taken = saved_form_names()
            names.insert(0, next(name for number in count(1) if (name := f"{names[0]}-{number}") not in taken))
        form, *templates = names
        if os.path.exists(_form_path(form)):
            raise Refused(error("template.exists", f"form {form} already exists", "", f"template delete {form}"))
        _create_form_file(
            form,
            _build_parameter_form(form, [files.load(name) for name in templates], dict(value.split("=", 1) for value in values)),
        )
        self._in_use = form
        self.output.info(f"{_form_path(form)} made: template edit, show, apply")
        return True

    @command("load [FORM]", "use a form from now on", completes=("form",))
    def do_load(self, call: CommandCall) -> bool:
        self._in_use = self._selected_form(call.words) if call.words else ""
        return True

    @command("edit [FORM]", "fill a form in with $EDITOR", completes=("form",))
    def do_edit(self, call: CommandCall) -> bool:
        """Open a template form in the user's editor. Errors are reported only when the form is shown or applied."""
        run_editor(_form_path(self._selected_form(call.words)))
        return True

    @command("show [FORM]", "show the configuration that a form makes", completes=("form",))
    def do_show(self, call: CommandCall) -> bool:
        self.output.write("\n".join(step.text for step in self._configuration_steps(self._selected_form(call.words))))
        return True

    @command(_APPLY_USAGE, "add a form's configuration to the pending changes", completes=("template_method",))
    def do_apply(self, call: CommandCall) -> bool:
        """Add the configuration that a filled-in template form produces to the uncommitted edit.

        The method `update` may change existing objects. The method `replace` deletes all other objects.
        """
        method = call.words[0] if call.words[:1] in (("update",), ("replace",)) else ""
        form = self._selected_form(call.words[bool(method) :])
        text = "\n".join(step.text for step in self._configuration_steps(form))
        definitions = parse_text(text, form, providers)
        configure = ConfigureLevel(self.session)
        if method == "replace":
            running = frozenset() if self.is_forced else self.cluster.running_managed_resources()
            changed = editing.load(configure.edit.now, definitions, editing.LoadMethod.REPLACE, (), running)
            self.output.print_reports(configure.edit.replace(changed))
        else:
            add_definitions_to_pending_edit(
                configure, definitions, is_forced=method == "update", remedy="template apply update changes it"
            )
        return True

    @command("delete FORM [force]", "delete a form", completes=("form", "force"), destructive=True)
    def do_delete(self, call: CommandCall) -> bool:
        """Delete a template form, the file of filled-in parameters. Objects created from it stay in the configuration."""
        if len(call.words) not in (1, 2) or call.words[1:] not in ((), ("force",), ("--force",)):
            raise usage_error("delete FORM [force]", "Expected a form")
        name = self._selected_form(call.words[:1])
        os.unlink(_form_path(name))
        self._in_use = "" if self._in_use == name else self._in_use
        return True

    def _selected_form(self, words: Sequence[str]) -> str:
        """Return the name of the parameter form that a command applies to: the one in `words`, or else the loaded one.

        Raise Refused if no such form exists.
        """
        name = words[0] if words else self._in_use
        if len(words) > 1 or not name:
            raise Refused(error("template.which", "which form?", "none is in use", "template load FORM, or name it"))
        if not os.path.isfile(_form_path(name)):
            listed = f"template list: {', '.join(saved_form_names())}" if saved_form_names() else f"template new {name} TEMPLATE"
            raise Refused(error("template.none", f"there is no form {name}", "", listed))
        return name

    def _configuration_steps(self, name: str) -> tuple[ScriptStep, ...]:
        """Return the steps that change the CIB when the scripts in the parameter form `name` are run with its values.

        Warn about all other steps, which the user must do by hand. Raise Refused if the form is invalid.
        """
        text = read_commands(_form_path(name))
        if cluster_script.TEMPLATE_BODY_MARKER in text:
            return (ScriptStep("cib", cluster_script.expand_crmsh_template(text, name)),)
        found = [
            step for script, given in _parse_parameter_form(text, name, self.files) for step in expand_script_steps(script, given)
        ]
        for step in found:
            if step.kind != "cib":
                what = f"not part of the configuration: {step.shortdesc or step.kind}: {' '.join(step.text.split())}"
                self.output.say(Report("template.by-hand", Severity.WARNING, what, "", "do it by hand"))
        return tuple(step for step in found if step.kind == "cib")


def _build_parameter_form(name: str, scripts: Sequence[Script], parameter_values: dict[str, str]) -> str:
    """Return the text of a form: a file in which the user fills in the parameters of cluster scripts.

    The form is prefilled with the values in `parameter_values`. Raise Refused if one of them is not a parameter.
    """
    used: set[str] = set()
    parts = {part.name for script in scripts for part in script.parts}
    scripts = [script for script in scripts if script.name not in parts]  # skip scripts that another one includes
    lines = ["# Write values after the =. Empty ones get their default, or are left out.", ""]
    for number, script in enumerate(scripts):
        lines += [f"# {script.shortdesc}", f"script {script.name}"]
        own = {"id": name if number == 0 else f"{name}-{script.name}"} | parameter_values
        for path, parameter in parameters_of(script):
            # A value given without a script prefix, such as `ip=...`, applies to `ip` in every script.
            # A plain `id=...` does not apply to included scripts, because resource ids must differ.
            key = path if path in own or parameter.name == "id" else parameter.name
            value = own.get(key, "")
            used.add(key)
            if parameter.is_advanced and not value:
                continue
            notes = ["required"] * parameter.is_required + [f"default {parameter.value}"] * bool(parameter.value)
            notes += [f"such as {parameter.example}"] * bool(parameter.example)
            said = f"{parameter.shortdesc} ({', '.join(notes)})" if notes else parameter.shortdesc
            lines += ["", f"# {said}", f"{path}={value}"]
        lines.append("")

    for key in parameter_values.keys() - used:
        raise Refused(
            error("script.unknown", f"no template has a parameter {key}", "", f"crm script show {quoted(scripts[0].name)}")
        )
    return "\n".join(lines)


def _parse_parameter_form(text: str, name: str, files: ScriptFiles) -> Iterator[tuple[Script, dict[str, str]]]:
    """Parse a form, the file in which a user has filled in script parameters. Yield each script with its values.

    Raise Refused with the line number on a syntax error.
    """
    found: list[tuple[Script, dict[str, str]]] = []
    for number, line in enumerate(text.splitlines(), 1):
        written = line.strip()
        key, equals, value = written.partition("=")
        if not written or written.startswith("#"):
            continue
        if written.startswith("script ") and not equals:
            found.append((files.load(written.removeprefix("script ").strip()), {}))
        elif equals and found:
            if value.strip():
                found[-1][1][key.strip()] = value.strip()
        else:
            raise Refused(error("template.line", f"{written!r} is not understood", "", "PARAMETER=VALUE", f"{name}:{number}:1"))
    if not found:
        raise Refused(error("template.empty", f"{name} names no template", "", "a line such as: script virtual-ip"))
    return iter(found)


def _forms_directory() -> str:
    """Return the directory that holds the user's template forms. crmsh uses the same directory."""
    return os.path.join(os.path.dirname(user_preferences_path()), "crmconf")


def _form_path(name: str) -> str:
    if not _FORM_NAME_PATTERN.fullmatch(name):
        raise Refused(error("template.name", f"{name!r} is not a name for a form", "", "letters, digits, . _ -"))
    return os.path.join(_forms_directory(), name)


def saved_form_names() -> list[str]:
    try:
        return sorted(name for name in os.listdir(_forms_directory()) if _FORM_NAME_PATTERN.fullmatch(name))
    except OSError:
        return []


def _create_form_file(name: str, text: str) -> None:
    try:
        os.makedirs(_forms_directory(), mode=0o700, exist_ok=True)
        # Only the owner may read the file, because its parameters may include passwords.
        handle = os.open(_form_path(name), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(handle, "w", encoding="utf-8") as file:
            file.write(text)
    except OSError as fault:
        raise unwritable_file_error(_form_path(name), fault) from fault
