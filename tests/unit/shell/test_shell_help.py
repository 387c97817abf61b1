"""Tests of the shell's help: every crmsh command is covered, and the examples are valid."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.statement_parser import KEYWORDS, parse
from standfast.shell.crm_command import main
from standfast.shell.databases.application import APPLICATION_PARAMETERS
from standfast.shell.databases.first_primary import SELECTORS, VOLATILE_CONSENT
from standfast.shell.help_topics import HELP_TOPICS
from standfast.shell.keyword_pages import KEYWORD_PAGES, keyword_page
from standfast.shell.preferences import skip_global_options
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session

NAMES = Path(__file__).with_name("crmsh_commands.txt")


def session() -> Session:
    return Session(Output(is_interactive=False, environment={}))


def test_every_crmsh_command_exists_or_names_an_alternative() -> None:
    shell = session()
    unknown = []
    for line in NAMES.read_text().splitlines():
        name, _, words = line.partition(":")
        for word in words.split() if not line.startswith("#") else ():
            path = word if name == "root" else f"{name} {word}"
            try:
                level = shell.level("")
                for step in path.split():
                    entry, _ = level.find(step)
                    level = shell.level(entry.level) if entry.level else level
            except Refused as refused:
                if refused.reports[0].code != "shell.elsewhere" or not refused.reports[0].remedy:
                    unknown.append(path)
    assert unknown == []


@pytest.mark.parametrize("keyword", sorted(KEYWORDS))
def test_every_keyword_help_page_has_usage_and_examples(keyword: str) -> None:
    page = keyword_page(keyword)
    assert "usage:" in page
    assert "example" in page


@pytest.mark.parametrize("example", [example for page in KEYWORD_PAGES.values() for example in page.examples])
def test_examples_in_keyword_help_pages_parse(example: str) -> None:
    words = example.split()
    if words[0] in ("property", "rsc_defaults", "op_defaults") and "=" not in example:
        return  # this example queries a value instead of defining one
    (statement,) = split_into_statements(example, "example")
    assert parse(statement, lambda _: ("heartbeat",))


TOPICS_OF_CRMSH = """Overview Topics Description CommandLine Introduction Interface Completion Shorthand Features Shadows Checks
Templates Testing Security Resourcesets AttributeListReferences AttributeReferences RuleExpressions Lifetime Reference"""


@pytest.mark.parametrize("topic", TOPICS_OF_CRMSH.split())
def test_every_crmsh_help_topic_has_a_page(topic: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["help", topic]) == 0
    text = capsys.readouterr().out
    assert len(text.splitlines()) > 2
    assert main(["help", topic.lower()]) == 0
    assert text == capsys.readouterr().out or topic.lower() in session().level("configure").table


@pytest.mark.parametrize("example", [example for page in HELP_TOPICS.values() for example in page.examples])
def test_examples_in_help_topics_are_valid_syntax(example: str) -> None:
    (statement,) = split_into_statements(example, "example")
    assert parse(statement, lambda _: ("heartbeat",))


@pytest.mark.parametrize("line", [line for page in HELP_TOPICS.values() for line in page.commands])
def test_example_commands_in_help_topics_exist(line: str) -> None:
    words = skip_global_options(line.split())
    if words:
        assert session().enter_named_levels(words)


def test_help_for_the_property_keyword_lists_the_cluster_options() -> None:
    assert "no-quorum-policy [stop]" in keyword_page("property")
    assert keyword_page("property", ("no-quorum-policy",)).count("\n") == 0
    assert keyword_page("nosuch") == ""


SELF_EXPLAINING_OPTIONS = {"--yes", "-o"}


def test_help_of_every_command_explains_each_option_of_its_usage() -> None:
    shell, level_names, unexplained = session(), [""], []
    for level in map(shell.level, level_names):
        level_names += [entry.level for entry in level.table.values() if entry.level]
        for entry in (each for each in level.table.values() if each.method):
            own_page = level.keyword_help_page(entry.name)
            explained = own_page or " ".join([entry.summary, *(name for name, _ in entry.options)])
            options = set(re.findall(r"(?<![\w-])--?[a-z][\w-]*", entry.usage)) - SELF_EXPLAINING_OPTIONS
            unexplained += [f"{level.name} {entry.name} {option}" for option in sorted(options) if option not in explained]
    assert len(level_names) > 15
    assert unexplained == []


@pytest.mark.parametrize("kind", ["postgresql", "mariadb", "redis"])
def test_help_of_database_init_lists_every_parameter(kind: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["script", "show", kind]) == 0
    of_script = re.findall(r"(?m)^  ([a-z-]+)\*?  ", capsys.readouterr().out)
    assert main(["database", "help", "init"]) == 0
    listed = re.findall(r"(?m)^  ([a-z-]+)=", capsys.readouterr().out)

    assert "nodes" in of_script
    assert {*of_script, *SELECTORS, *APPLICATION_PARAMETERS, VOLATILE_CONSENT} - set(listed) == set()


def test_help_prints_the_notes_and_options_below_the_usage(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["configure", "help", "apply"]) == 0
    _summary, usage, notes, options = capsys.readouterr().out.split("\n\n")

    assert usage.startswith("usage: apply ")
    assert "stopped and deleted" in notes
    assert re.search(r"(?m)^  --check +only show what would change", options)


def test_help_finds_a_command_on_any_level(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["help", "primitive"]) == 0
    assert capsys.readouterr().out.startswith("configure primitive\n")
    assert main(["help", "stop"]) == 0
    assert {"resource stop", "cluster stop"} <= set(capsys.readouterr().out.splitlines())
    assert main(["help", "nosuch"]) == 1


@pytest.mark.parametrize("flag", ["-h", "--help"])
@pytest.mark.parametrize(
    "line",
    ["cluster init -y", "cluster stop --all", "cluster remove node-b -y", "cluster join -c node-a", "report", "history log"],
)
def test_help_flag_prints_the_usage_instead_of_running_the_command(
    line: str, flag: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*line.split(), flag]) == 0
    assert "usage: " in capsys.readouterr().out


def test_notice_about_an_abbreviated_command_is_printed_only_once(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["rsc", "help"]) == 0
    assert capsys.readouterr().err.count("is accepted as") == 1


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("start vip", "did you mean crm resource start or crm cluster start?"),
        ("primitive vip IPaddr2", "did you mean crm configure primitive?"),
        ("resource primitive vip IPaddr2", "did you mean crm configure primitive?"),
        ("resource strat vip", "did you mean start"),
        ("resource mv vip node-b", "did you mean move?"),
        ("history excl x", "crm history log | grep -v PATTERN"),
        ("nosuch", "help lists the commands"),
    ],
)
def test_command_typed_at_the_wrong_crm_level_gets_a_hint_naming_the_right_level(
    line: str, remedy: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(line.split()) == 1
    assert remedy in capsys.readouterr().err
