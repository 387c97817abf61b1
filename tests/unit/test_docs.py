"""Tests the documentation against the code: links resolve, named commands and files exist, and tables and numbers match."""

from __future__ import annotations

import ast
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest

from standfast.agents.ip import address_lease, announcement_schedule, conflict_detection, ipaddr2_parameters
from standfast.agents.ip.phases import assigned, held
from standfast.config.cluster_config import DEFAULT_MEMBERSHIP_LEASE_MS, DEFAULT_TOKEN_COEFFICIENT_MS, DEFAULT_TOKEN_MS
from standfast.config.known_keys import SECTIONS, KeySupportLevel
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.shell.shell_session import LEVELS
from standfast.tools.standfast import COMMANDS
from tests.unit.doc_scripts import script, tables

pytestmark = pytest.mark.usefixtures("syntax_trees")

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src" / "standfast"
PAGES = sorted([*ROOT.glob("*.md"), *(page for folder in ("docs", "packaging", "src") for page in (ROOT / folder).rglob("*.md"))])
LINK = re.compile(r"(?<!!)\[[^\]]*\]\(([^)\s]+)\)")
TICKED = re.compile(r"`([^`\n]+)`")
TYPED = re.compile(r"^(?:    |   )?(?:test-node-\d)# (.*)$")
FILE = re.compile(r"[\w.{}*/-]+/[\w.*-]*|[\w-]+\.(?:py|md|toml)")
ELSEWHERE = ("/", "etc/", "0.0.0.0/", "dist/")  # dist/ exists only after `./run package`
OTHER_COMMANDS = {"cat", "ip", "scp", "systemctl", "echo", "kill", "pkill", "python3", "ln", "install", "printf", "cd", "rm"}
OTHER_COMMANDS |= {"pg_ctlcluster", "rabbitmqctl", "runuser"}
"""Commands that the documentation may use although Standfast does not provide them."""


def page_id(path: Path) -> str:
    return str(path.relative_to(ROOT))


def prose(page: Path) -> str:
    """Return a page's text without its code blocks and without the embedded demo and benchmark output."""
    text = re.sub(r"<!-- (demo|bench) -->.*?<!-- /\1 -->", "", page.read_text(), flags=re.S)
    return re.sub(r"^```.*?^```$", "", text, flags=re.S | re.M)


def headings(page: Path) -> set[str]:
    """Return the anchors that Git hosting sites generate from a page's headings."""
    found = re.findall(r"^#+ (.*)$", page.read_text(), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in found}


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_links_in_the_docs_point_to_existing_pages_and_anchors(page: Path) -> None:
    broken = []
    for target in LINK.findall(page.read_text()):
        if target.startswith(("http://", "https://")):
            continue
        path, _, anchor = target.partition("#")
        place = (page.parent / path).resolve() if path else page
        if not place.is_file() or (anchor and anchor not in headings(place)):
            broken.append(target)
    assert not broken


def typed_commands(page: Path) -> Iterator[str]:
    """Yield the commands that the page shows at a shell prompt, and the Standfast commands that it names in backticks."""
    for line in page.read_text().splitlines():
        if found := TYPED.match(line):
            yield found[1]
    ours = {"./run", *scripts()}
    for words in TICKED.findall(prose(page)):
        if words.split()[0] in ours:
            yield words


@cache
def scripts() -> tuple[str, ...]:
    return tuple(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"])


@cache
def run_verbs() -> tuple[str, ...]:
    return tuple(re.findall(r"^  (\w+)\)", (ROOT / "run").read_text(), re.M))


def complaint(line: str) -> str:
    """Return an error message if the command line uses an unknown command, otherwise ""."""
    for part in re.split(r"\s*(?:\||;|&&)\s*", line.partition("  #")[0].strip()):
        words = [word for word in part.split() if not re.fullmatch(r"[A-Z]+=\S*", word)]
        if not words:
            continue
        if words[0] == "./run":
            if words[1] not in run_verbs():
                return f"./run has no {words[1]}"
        elif words[0] == "standfast":
            if len(words) > 1 and words[1] not in COMMANDS:
                return f"standfast has no {words[1]}"
        elif words[0] == "crm":
            return crm_complaint(words[1:])
        elif words[0] not in {*scripts(), *OTHER_COMMANDS, "grep"}:
            return f"nobody knows the command {words[0]}"
    return ""


def crm_complaint(words: list[str]) -> str:
    level = ""
    for word in words:
        if word.startswith(("-", "<")) or not word.islower():
            return ""
        module, name = LEVELS[level]
        table = getattr(import_module(module), name).table
        entry = next((e for e in table.values() if word in e.names), None)
        if entry is None:
            return "" if level == "configure" else f"crm {level} has no {word}"  # configure also accepts keywords
        if not entry.level:
            return ""
        level = entry.level
    return ""


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_commands_named_in_the_docs_exist(page: Path) -> None:
    wrong = {line: why for line in typed_commands(page) if (why := complaint(line))}
    assert not wrong


def test_docs_command_check_detects_an_unknown_command() -> None:
    assert complaint("./run nonsense")
    assert complaint("standfast nonsense")
    assert complaint("crm resource nonsense ha-vip")
    assert complaint("corosync-nonsense -s")
    assert not complaint("crm resource migrate ha-vip test-node-2")
    assert not complaint("corosync-cmapctl | grep members")


def files_named(page: Path) -> Iterator[str]:
    for words in TICKED.findall(prose(page)):
        if FILE.fullmatch(words) and not words.startswith(ELSEWHERE) and not re.search(r"ROOM|_DIR/", words):
            yield words


def is_there(name: str, page: Path) -> bool:
    places = (ROOT, SOURCE, ROOT / "docs", ROOT / "packaging", page.parent)
    return any(any(place.glob(name.rstrip("/"))) for place in places)


EXPECTED_ABSENT = {
    # Paths that a page names although they are not in the repository: planned, removed, or created on a running host.
    "CONTRIBUTING.md": {"build/", "build/scheduler-suite", "../shared/scheduler-suite"},  # created by ./run
    "docs/adr/0024-levels.md": {"engine/ran-alone"},  # in the state directory of a host
    "README.md": {"dist/", "dist/standfast_*.deb"},  # created by ./run package
    "packaging/README.md": {"dist/", "build/hosts/bookworm-base", "build/repository/"},
}


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_files_named_in_the_docs_exist(page: Path) -> None:
    absent = {name for name in files_named(page) if not is_there(name, page)}
    assert absent <= EXPECTED_ABSENT.get(page_id(page), set())


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_generated_tables_in_the_docs_match_the_code(page: Path) -> None:
    assert tables().filled(page.read_text()) == page.read_text(), "python docs/tables.py writes them anew"


@pytest.mark.slow
@pytest.mark.parametrize("page", [page for page in PAGES if page.name != "configuration.md"], ids=page_id)
def test_report_codes_named_in_the_docs_exist(page: Path) -> None:
    reports = script("docs/report_codes.py")
    known = reports.codes()
    named = {
        word for word in TICKED.findall(prose(page)) if reports.CODE.fullmatch(word) and word.partition(".")[0] in reports.ROOMS
    }
    files = {word for word in named if word.endswith((".py", ".sock", ".conf", ".sqlite", ".sqlite-wal"))}
    assert named - files <= set(known)


FOLLOWERS = {
    "totem.token_warning": r"token_warning_percent",
    "totem.ip_dscp": r"\.ip_dscp",
    "totem.link_mode": r"\.link_mode",
    "totem.block_unlisted_ips": r"block_unlisted_ips",
    "quorum.votes": r"section\.votes",
    "quorum.device.sync_timeout": r"device\.sync_timeout_ms",
    "quorum.device.master_wins": r"device\.master_wins",
    "system.priority": r"system\.priority",
    "system.state_dir": r"system\.state_dir",
    "resources.watchdog_device": r"watchdog_device",
    "uidgid.uid": r"config\.users",
}
"""Configuration keys that are documented as ignored, each with a pattern that matches code that would read the key."""


def test_config_keys_documented_as_ignored_are_not_read_by_the_daemons() -> None:
    readers = [path for package in ("startup", "engine", "runtime") for path in (SOURCE / package).rglob("*.py")]
    text = "".join(path.read_text() for path in readers)
    assert {
        path for path in FOLLOWERS if SECTIONS[path.rpartition(".")[0]][path.rpartition(".")[2]].use is not KeySupportLevel.IDLE
    } == set()
    used = [path for path, word in FOLLOWERS.items() if re.search(word, text)]
    assert used == [], "they are followed now: config/known_keys.py has to say so"


def test_numbers_in_the_docs_match_the_constants_in_the_code() -> None:
    times = EngineTimeouts()
    configuration = (ROOT / "docs/configuration.md").read_text()
    defaults = (ROOT / "docs/adr/0010-defaults.md").read_text()
    detection = (ROOT / "docs/adr/0003-detection-and-confirmation.md").read_text()
    address = (ROOT / "docs/adr/0004-leased-address.md").read_text()
    promised = (ROOT / "docs/failover-ip.md").read_text()
    for text in (configuration, defaults):
        assert f"| `totem.token` | {DEFAULT_TOKEN_MS} ms |" in text
        assert f"{times.floor_ms} ms" in text
    assert f"| `totem.token_coefficient` | {DEFAULT_TOKEN_COEFFICIENT_MS} ms |" in configuration
    assert f"every {times.heartbeat_ms} ms" in detection
    assert f"silent for {times.suspect_ms} ms" in detection
    assert f"every {times.poll_ms} ms" in detection
    assert f"between {times.floor_ms} ms and" in detection
    assert f"{times.lease_ms / 1000:g} s" in detection
    assert f"{times.lease_ms / 1000:g} s" in promised
    assert times.lease_ms == DEFAULT_MEMBERSHIP_LEASE_MS
    assert f"{ipaddr2_parameters.LEASE_S_DEFAULT} s by default" in address
    assert f"0 to {ipaddr2_parameters.LEASE_S_MAX}, default {ipaddr2_parameters.LEASE_S_DEFAULT}" in promised
    assert f"{conflict_detection.PROBE_INTERVAL_US // 1000} ms apart" in address
    assert f"every {conflict_detection.PROBE_INTERVAL_AFTER_REPLY_US // 1000} ms" in address
    assert conflict_detection.PROBES_PER_ROUND == 8
    assert f"after {assigned.ORPHANED_ADDRESS_TIMEOUT_US // 1_000_000} s if" in address
    bound_s = conflict_detection.ProbeRound.begin(0, ipaddr2_parameters.LEASE_S_DEFAULT).timeout_us / 1e6
    assert f"fails after {bound_s:g} s" in promised
    assert f"more than {held.DELETED_ADDRESS_RESTORES_MAX} deletions in 10 s" in promised
    assert announcement_schedule.ANNOUNCEMENT_PERIOD_US == 15_000_000
    assert announcement_schedule.INITIAL_ANNOUNCEMENT_OFFSETS_US[-1] == 11_000_000
    assert address_lease.KERNEL_EARLY_EXPIRY_MARGIN_US < 1_000_000


def test_every_failover_ip_parameter_is_documented() -> None:
    page = (ROOT / "docs/failover-ip.md").read_text()
    missing = [name for name in ipaddr2_parameters.PARAMETER_NAMES if f"`{name}`" not in page and f"`{name}=" not in page]
    assert [name for name in missing if not name.startswith(("clusterip_", "lvs_"))] == []


def test_every_package_is_listed_in_the_guide_to_the_code() -> None:
    page = (SOURCE / "README.md").read_text()
    rooms = [path.name for path in SOURCE.iterdir() if (path / "__init__.py").exists()]
    assert [room for room in sorted(rooms) if f"`{room}/" not in page] == []


def test_every_test_folder_is_described_in_contributing() -> None:
    page = (ROOT / "CONTRIBUTING.md").read_text()
    folders = [path.parent.name for path in (ROOT / "tests").glob("*/__init__.py")]
    assert [folder for folder in sorted(folders) if f"| `tests/{folder}/` |" not in page] == []


QUESTION = re.compile(r"^\| (?P<question>[^|]+\?) \| `(?P<file>[^`]+)` \| `(?P<name>\w+)` \|$", re.MULTILINE)


@pytest.mark.slow
def test_functions_named_in_the_lookup_table_exist() -> None:
    page = (SOURCE / "README.md").read_text()
    table = page.partition("<!-- questions -->")[2].partition("<!-- /questions -->")[0].strip().splitlines()[2:]
    answers = [match for line in table if (match := QUESTION.match(line))]
    assert len(answers) == len(table) > 20
    for answer in answers:
        tree = ast.parse((SOURCE / answer["file"]).read_text())
        defined = {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.ClassDef)}
        assert answer["name"] in defined, answer[0]


def test_every_environment_variable_is_documented() -> None:
    page = (ROOT / "docs/operations.md").read_text()
    asked = {name for path in SOURCE.rglob("*.py") for name in re.findall(r'"(STANDFAST_[A-Z_]+)"', path.read_text())}
    assert asked
    assert [name for name in sorted(asked) if f"`{name}`" not in page] == []


def test_package_pins_the_dependency_versions_that_the_tests_use() -> None:
    def pins(name: str) -> dict[str, str]:
        return dict(re.findall(r"^([a-z0-9-]+)==([^ ]+)", (ROOT / name).read_text(), re.MULTILINE))

    ran, shipped = pins("requirements.lock"), pins("packaging/requirements.lock")
    assert {name for name in shipped if name in ran and shipped[name] != ran[name]} == set()
    assert {"lxml", "msgspec", "openstacksdk"} <= set(shipped)
    assert not {"mypy", "pytest", "ruff"} & set(shipped)


def test_readme_mentions_the_demo_and_test_commands() -> None:
    text = (ROOT / "README.md").read_text()
    assert "./run demo" in text
    assert "./run test" in text
    assert "<!-- bench -->" in text
    assert "<!-- demo -->" in text


def test_documentation_site_includes_every_markdown_page() -> None:
    there = {str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md")}
    assert there <= set(script("docs/site/build.py").pages())


def words_of_manual(page: str) -> set[str]:
    """Render a manual page with groff, and return its words."""
    command = ["groff", "-man", "-ww", "-Kutf8", "-Tutf8", "-P-cbou"]
    shown = subprocess.run(command, input=page, capture_output=True, text=True, check=True)
    assert shown.stderr == ""
    return set(re.split(r"[\s,]+", shown.stdout))


def test_manual_page_of_every_installed_command_says_what_it_is_for() -> None:
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    # packaging/place_files installs no page for these helpers of other programs.
    commands = [name for name in scripts if not name.startswith(("pacemaker-", "fence_")) and name != "sbd"]
    page = script("packaging/manual_pages.py").page
    assert [name for name in commands if not re.search(r"^\.SH NAME\n\S+ \\- \w", page(name), re.M)] == []


@pytest.mark.skipif(shutil.which("groff") is None, reason="groff is not installed")
def test_manual_page_of_crm_explains_the_options_that_its_help_explains() -> None:
    pages = script("packaging/manual_pages.py")
    assert {"--all", "except", "witness"} <= words_of_manual(pages.heading("crm", 8, "") + pages.level_section("cluster"))


@pytest.mark.skipif(shutil.which("groff") is None, reason="groff is not installed")
def test_configuration_manual_page_lists_every_corosync_conf_key() -> None:
    words = words_of_manual(script("packaging/manual_pages.py").configuration_page())
    missing = {name for keys in SECTIONS.values() for name in keys} - {word.rpartition(".")[2] for word in words}
    assert missing == set()


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("groff") is None, reason="groff is not installed")
def test_messages_manual_page_lists_every_report_code() -> None:
    words = words_of_manual(script("packaging/manual_pages.py").messages_page())
    reports = script("docs/report_codes.py")
    codes = {code for code in reports.codes() if code.partition(".")[0] in reports.ROOMS}
    assert len(codes) > 100
    assert codes - words == set()
