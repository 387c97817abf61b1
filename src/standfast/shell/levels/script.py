"""`crm script` runs cluster scripts: ready-made configurations for common services, which need only a few parameters."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from standfast.base.cib_values import is_true
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.crm_language.cluster_script import Script, ScriptParameter
from standfast.crm_language.script_actions import ScriptStep, parameters_of
from standfast.crm_language.script_addresses import ADDRESS_SCRIPT
from standfast.shell.command_table import CommandCall, Level, command, usage_error
from standfast.shell.editing import run_script
from standfast.shell.editing.run_script import ScriptFiles

HELPER_SCRIPT_CATEGORY = "script"
"""The category of helper scripts, which other scripts include and `list` hides by default."""
COMMON_PARAMETERS = ("nodes", "user", "sudo", "port", "timeout", "dry_run")
"""The parameters that crmsh accepts for every script. Only `dry_run` has an effect here, because no step uses ssh."""
_RUN_USAGE = "run SCRIPT [NAME=VALUE...] [dry_run=yes]"
_JSON_USAGE = """json '["list"|"show"|"verify"|"run", SCRIPT, {"NAME": "VALUE"}]'"""


class ScriptLevel(Level):
    """The `script` level, which lists, verifies and runs cluster scripts."""

    name = "script"

    @property
    def files(self) -> ScriptFiles:
        return ScriptFiles(self.session.options.script_folders)

    @command("list [all] [names]", "list the scripts", completes=("script_words",))
    def do_list(self, call: CommandCall) -> bool:
        """List the scripts by category. `all` includes helper scripts, and `names` prints only the names."""
        if not set(call.words) <= {"all", "names"}:
            raise usage_error("list [all] [names]")
        files = self.files
        categories: dict[str, list[str]] = {}
        for name in files.names():
            try:
                script = files.load(name)
            except Refused as refused:
                self.output.print_reports(refused.reports)
                continue
            if "all" in call.words or script.category.lower() != HELPER_SCRIPT_CATEGORY:
                categories.setdefault(script.category, []).append(f"{name:<16} {script.shortdesc}".rstrip())

        if "names" in call.words:
            names = sorted(line.split()[0] for lines in categories.values() for line in lines)
            self.output.write("\n".join(names))
        else:
            self.output.write("\n\n".join(f"{name}:\n\n" + "\n".join(lines) for name, lines in sorted(categories.items())))

        return True

    @command("show SCRIPT [all]", "show what a script does and asks for", "info", "describe", completes=("script", "all"))
    def do_show(self, call: CommandCall) -> bool:
        """Print a script's description and parameters. `all` includes the advanced parameters."""
        if not call.words or call.words[1:] not in ((), ("all",)):
            raise usage_error("show SCRIPT [all]", "Expected a script")
        self.output.write("\n".join(_script_help_page(self.files.load(call.words[0]), shows_all="all" in call.words)))
        return True

    @command(
        "verify SCRIPT [NAME=VALUE...]",
        "show what a script would configure, and check it",
        completes=("script", "script_parameter"),
        notes="crm script list names the scripts, and crm script show SCRIPT lists the parameters of one.",
    )
    def do_verify(self, call: CommandCall) -> bool:
        script, given = self._parse_script_call(call, "verify SCRIPT [NAME=VALUE...]")
        _pop_common_parameters(script, given)
        return self._print_and_validate_steps(script, run_script.steps_for_cluster(self.session, script, given))

    @command(
        _RUN_USAGE,
        "run a script and apply its configuration",
        completes=("script", "script_parameter"),
        notes="crm script list names the scripts, and crm script show SCRIPT lists the parameters of one.",
    )
    def do_run(self, call: CommandCall) -> bool:
        """Run a script. With `dry_run=yes`, only verify it."""
        script, given = self._parse_script_call(call, _RUN_USAGE)
        is_tried = is_true(_pop_common_parameters(script, given).get("dry_run", ""))
        found = run_script.steps_for_cluster(self.session, script, given)
        if is_tried:
            return self._print_and_validate_steps(script, found)
        return run_script.run_script_steps(self.session, found, script.name, self.output.write)

    @command(_JSON_USAGE, "the same for programs, a line of JSON for each answer")
    def do_json(self, call: CommandCall) -> bool:
        try:
            asked = json.loads(call.words[0]) if len(call.words) == 1 else None
        except ValueError:
            asked = None
        if not isinstance(asked, list) or not asked:
            raise usage_error(_JSON_USAGE, "that is not a JSON list")
        try:
            return self._handle_json_request(asked)
        except Refused as refused:
            self._print_json({"error": "\n".join(report.as_one_line() for report in refused.reports)})
            return False

    def _parse_script_call(self, call: CommandCall, usage: str) -> tuple[Script, dict[str, str]]:
        pairs = [word.partition("=") for word in call.words[1:]]
        if not call.words or not all(name and equals for name, equals, _ in pairs):
            raise usage_error(usage)
        return self.files.load(call.words[0]), {name: value for name, _, value in pairs}

    def _print_and_validate_steps(self, script: Script, script_steps: tuple[ScriptStep, ...]) -> bool:
        for number, step in enumerate(script_steps, 1):
            by_hand = "" if step.kind in run_script.SUPPORTED_STEP_KINDS else " (by hand, on each node)"
            text = textwrap.indent(step.text, "\t")
            self.output.write(f"{number}. {run_script.step_title(step)}{by_hand}\n\n{text}\n")
        return run_script.check(self.session, script_steps, script.name)

    def _handle_json_request(self, request: list[Any]) -> bool:
        files = self.files
        match request:
            case ["list"]:
                for name in files.names():
                    self._print_json(_script_summary(files.load(name)))
                return True
            case ["show", str(name)]:
                script = files.load(name)
                self._print_json({**_script_summary(script), "steps": list(_parameter_groups_json(script))})
                return True
            case ["verify" | "run" as verb, str(name), dict(values)]:
                return self._verify_or_run_as_json(verb, files.load(name), _flatten_values(values))
        raise usage_error(_JSON_USAGE)

    def _verify_or_run_as_json(self, verb: str, script: Script, parameter_values: dict[str, str]) -> bool:
        is_tried = is_true(_pop_common_parameters(script, parameter_values).get("dry_run", ""))
        found = run_script.steps_for_cluster(self.session, script, parameter_values)
        if verb == "run" and not is_tried:
            good = run_script.run_script_steps(self.session, found, script.name, self.output.progress)
            for step in found:
                if step.kind in run_script.SUPPORTED_STEP_KINDS:
                    self._print_json({"rc": good, "shortdesc": run_script.step_title(step), "output" if good else "error": ""})
            return good
        for step in found:
            self._print_json(
                {"name": step.kind, "shortdesc": run_script.step_title(step), "longdesc": "", "text": step.text, "nodes": ""}
            )
        return run_script.check(self.session, found, script.name)

    def _print_json(self, value: Mapping[str, Any]) -> None:
        self.output.write(json.dumps(value, sort_keys=True, ensure_ascii=False))


def _pop_common_parameters(script: Script, parameter_values: dict[str, str]) -> dict[str, str]:
    """Remove crmsh's common parameters from `parameter_values` and return them. Keep any that the script itself declares."""
    own = dict(parameters_of(script))
    return {name: parameter_values.pop(name) for name in COMMON_PARAMETERS if name in parameter_values and name not in own}


def _flatten_values(values: Mapping[str, Any], prefix: str = "") -> dict[str, str]:
    """Flatten nested JSON values, so that `{"virtual-ip": {"ip": "..."}}` gets the key `virtual-ip:ip`."""
    found: dict[str, str] = {}
    for name, value in values.items():
        if isinstance(value, Mapping):
            found |= _flatten_values(value, f"{prefix}{name}:")
        elif value is not None:
            found[prefix + name] = ("true" if value else "false") if isinstance(value, bool) else str(value)
    return found


def _script_help_page(script: Script, *, shows_all: bool) -> Iterator[str]:
    yield f"{script.name}: {script.shortdesc} ({script.category})"
    if script.longdesc:
        yield from ("", _wrap_paragraphs(script.longdesc))

    shown = [(path, parameter) for path, parameter in parameters_of(script) if shows_all or not parameter.is_advanced]
    optional = [part for part in script.parts if not part.is_required]
    if shown:
        yield from ("", "Parameters (*: required, []: default):", "")

    width = min(28, max((len(path) for path, _ in shown), default=0)) + 1
    for path, parameter in shown:
        star = "*" if parameter.is_required else ""
        default = parameter.value or (parameter.example if parameter.is_advanced else "")
        more = f" [{default}]" if default else f" (such as {parameter.example})" if parameter.example else ""
        yield f"  {path + star:<{width}}  {parameter.shortdesc}{more}".rstrip()

    for part in optional:
        yield from ("", f"{part.name} is left out unless one of its parameters is given.")

    if any(part.name == ADDRESS_SCRIPT for part in script.parts):
        yield from ("", "ip= may name an address that the cluster has. If it has only one, leave ip= out.")

    left_out = tuple(f"{part.name}:" for part in optional)
    example = " ".join(f"{path}=..." for path, one in shown if one.is_required and not path.startswith(left_out))
    yield from ("", f"example: crm script run {quoted(script.name)} {example}".rstrip())


def _wrap_paragraphs(text: str) -> str:
    return "\n\n".join(textwrap.fill(" ".join(paragraph.split()), 76) for paragraph in text.split("\n\n") if paragraph.strip())


def _script_summary(script: Script) -> dict[str, Any]:
    texts = {"shortdesc": script.shortdesc, "longdesc": _wrap_paragraphs(script.longdesc)}
    return {"name": script.name, "category": script.category.lower(), **texts}


def _parameter_groups_json(script: Script) -> Iterator[dict[str, Any]]:
    """Yield a script's parameters as JSON groups: first its own, then one group for each included script."""
    if script.parameters:
        own = [_parameter_json(one) for one in script.parameters]
        yield {"shortdesc": "", "longdesc": "", "required": True, "parameters": own}
    for part in script.parts:
        if part.name:
            inner = list(_parameter_groups_json(replace(part.script, parameters=part.parameters)))
            texts = {"shortdesc": part.script.shortdesc, "longdesc": _wrap_paragraphs(part.script.longdesc)}
            yield {"name": part.name, **texts, "required": part.is_required, "steps": inner}


def _parameter_json(parameter: ScriptParameter) -> dict[str, Any]:
    found: dict[str, Any] = {
        "name": parameter.name,
        "shortdesc": parameter.shortdesc,
        "longdesc": _wrap_paragraphs(parameter.longdesc),
        "required": parameter.is_required,
        "unique": parameter.is_unique,
        "type": parameter.type,
        "advanced": parameter.is_advanced,
    }
    optional = {"value": parameter.value, "example": parameter.example or None, "values": list(parameter.values) or None}
    return found | {name: value for name, value in optional.items() if value is not None}
