"""Reads docs/databases.md as its reader does, so that the histories test the page's own commands. This module does no I/O.

A database's set-up is the indented blocks between its heading and the next heading. A block is one of these:

- commands, each behind a prompt such as `test-node-1# `;
- commands without prompts, if the paragraph before them ends in "each host:", "both hosts:", "one host:" or "has the data:";
- lines to append, on every server, to the last file that the paragraph before them names.

The page of release 0.8.0 is read too, so that the judge can be proven on that release's losses.
"""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, replace

LAST_WRITES_S = 10.0
"""What "the last writes" means in the table of release 0.8.0, which gave no bound."""

REBUILD, SWITCHOVER = "crm database rebuild", "crm database switchover"

_HEADINGS = {"postgresql": "PostgreSQL", "mariadb": "MariaDB", "galera": "Galera", "rabbitmq": "RabbitMQ", "redis": "Redis"}
_STEPS_IN_PROSE = {
    "edit `/etc/pam.d/runuser-l` as for MariaDB": "sed -i '/pam_systemd/s/^/#/' /etc/pam.d/runuser-l",
    "set `appendonly yes` and `bind 0.0.0.0`": r"printf 'appendonly yes\nbind 0.0.0.0\n' >> /etc/redis/redis.conf",
    "or `protected-mode no`": "echo 'protected-mode no' >> /etc/redis/redis.conf",
}
"""The commands for the steps that the page gives in words."""

_BLOCK = re.compile(r"(?P<paragraph>(?:^\S.*\n(?:  \S.*\n)*)+)\n(?P<lines>(?:^    .*\n)+)", re.MULTILINE)
_PROMPT = re.compile(r"(test-node-\d)# (.*)")
_CONFIGURES = re.compile(r"crm (?:script run|database init) \S+")
_ASKS = re.compile(r"crm database (?:init|rebuild)\b(?!.*--yes)")


class Unreadable(Exception):
    """The page does not have the form that this module reads."""


@dataclass(frozen=True, slots=True)
class Typed:
    """Shell commands, and the hosts on which they are typed."""

    hosts: tuple[str, ...]
    commands: str
    is_file: bool = False
    """True if the commands only append a block to a file, which a person does in an editor."""


class Guide:
    """What the page says about one database."""

    def __init__(self, page: str, database: str) -> None:
        self.resource, _, self._mode = database.partition("-")
        """The name of the database's script, and of its resource."""
        self._page = page
        self._heading = _HEADINGS[self.resource]
        if not (section := re.search(rf"^## {self._heading}\n(.*?)(?=^## |\Z)", page, re.MULTILINE | re.DOTALL)):
            raise Unreadable(f"the guide has no section {self._heading}")
        self._section = section[1]

    def admitted_s(self) -> float:
        """Return how many seconds of acknowledged writes may be lost with a host, according to the page's first table."""
        for name, loss in re.findall(r"^\| (.+?) \| (.+?) \|", self._page.partition("\n## ")[0], re.MULTILINE):
            if self._heading not in name or ("mode=async" in name) != (self._mode == "async"):
                continue
            if loss.startswith("nothing"):
                return 0.0
            if loss == "the last writes":
                return LAST_WRITES_S
            if bound := re.search(r"([\d.]+) s\b", loss):
                return float(bound[1])
        raise Unreadable(f'the table says neither "nothing" nor a bound in seconds for {self._heading}')

    def set_up(self, addresses: Mapping[str, str], *, has_other_nodes: bool) -> list[Typed]:
        """Return the steps that set the database up. `addresses` has the address of each host that runs a server."""
        hosts = tuple(addresses)
        text = self._section.partition("\n### ")[0]
        steps = [Typed(hosts, command) for words, command in _STEPS_IN_PROSE.items() if words in text]
        for paragraph, lines in _blocks(text):
            if _PROMPT.match(lines):
                for host, typed in itertools.groupby(_PROMPT.findall(lines), key=lambda line: line[0]):
                    steps.append(Typed((host,), "\n".join(command for _, command in typed)))
            elif paragraph.endswith(("each host:", "both hosts:")):
                steps.append(Typed(hosts, lines))
            elif paragraph.endswith(("one host:", "has the data:")):
                steps.append(Typed(hosts[:1], lines))
            elif files := re.findall(r"`(/\S+)`", paragraph):
                for number, (host, address) in enumerate(addresses.items(), 1):
                    steps.append(Typed((host,), _append(files[-1], lines, number, address), is_file=True))
            else:
                raise Unreadable(f"the guide does not say where this goes: {lines}")
        if not any(_CONFIGURES.search(step.commands) for step in steps):
            raise Unreadable(f"the set-up of {self._heading} configures no resource")
        return [replace(step, commands=self._with_options(step.commands, hosts, has_other_nodes)) for step in steps]

    def rebuild(self, broken: str, primary: str) -> str:
        """Return the commands that copy the primary's data to a broken replica, or "" if the page has none."""
        if self.resource not in ("postgresql", "mariadb"):
            return ""
        if REBUILD in self._page:
            return f"{REBUILD} {self.resource} --yes"
        recipe = _block_with(self._section.partition("\n### ")[2], "pg_basebackup|mysqldump")
        names = {"test-node-1": broken, "test-node-2": primary}
        return re.sub(r"test-node-[12]", lambda name: names[name[0]], recipe)

    def leave_script(self, hosts: tuple[str, ...]) -> list[Typed]:
        """Return the steps that take the database away from its script's agent."""
        blocks = _blocks(self._section.partition("\n### Leave the script")[2])
        return [Typed(hosts if paragraph.endswith("each host:") else hosts[:1], lines) for paragraph, lines in blocks]

    def switchover(self, to: str) -> str:
        """Return the commands that make the host `to` the primary, and leave no pin."""
        if SWITCHOVER in self._page:
            return f"{SWITCHOVER} {self.resource} {to} --yes"
        return f"crm --wait resource move {self.resource}-clone {to}; crm resource clear {self.resource}-clone"

    def _with_options(self, commands: str, hosts: tuple[str, ...], has_other_nodes: bool) -> str:
        """Add the options that the page gives in words: the mode, and the nodes if one only votes. Answer questions with yes."""
        options = f" mode={self._mode}" if self._mode else ""
        if has_other_nodes and " nodes=" not in commands:
            options += f' nodes="{" ".join(hosts)}"'
        return _ASKS.sub(r"\g<0> --yes", _CONFIGURES.sub(lambda command: command[0] + options, commands))


def _blocks(text: str) -> list[tuple[str, str]]:
    """Return each indented block without its indentation, after the paragraph that introduces it."""
    return [
        (" ".join(block["paragraph"].split()), re.sub(r"(?m)^    ", "", block["lines"]).rstrip())
        for block in _BLOCK.finditer(text)
    ]


def _block_with(text: str, pattern: str) -> str:
    return next((lines for _, lines in _blocks(text) if re.search(pattern, lines)), "")


def _append(file: str, lines: str, number: int, address: str) -> str:
    """Return the command that appends a block to a file on the host with this number and address."""
    lines = re.sub(r"(?m)^(server-id = )\d+", rf"\g<1>{number}", lines)
    lines = re.sub(r"(?m)^(wsrep_node_address = )\S+", rf"\g<1>{address}", lines)
    return f"echo {shlex.quote(lines)} >> {file}"
