"""The choices that the guides offer, and a short list of cases in which every two of them meet.

The scripts and the values of their options are read from the scripts themselves, so a new one is combined with all the others.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from itertools import combinations, product
from pathlib import Path
from typing import NamedTuple

from standfast.crm_language.script_actions import parameters_of
from standfast.shell.editing.script_files import BUILTIN_SCRIPTS_DIR, ScriptFiles
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom

FIRST_SERVICE, SECOND_SERVICE = "app", "proxy"
FIRST_ADDRESS, SECOND_ADDRESS = "vip", "vip2"
SECOND_IP = "172.16.0.101"
CHECK = "web"

_DISK = "device=/dev/sdb fstype=xfs"
_NEEDED_WORDS = {
    "service": f"unit={FIRST_SERVICE}",
    "nfsserver": f"{_DISK} directory=/srv/nfs clientspec=172.16.0.0/24",
    "database": _DISK,
    "postgresql": "version=15 nodes=n1,n2",
    "mariadb": "password=secret",
    "galera": "nodes=n1,n2",
}
"""What a user must tell each script, beside the resource's name."""
_OPTIONAL_WORDS = {"nodes": "nodes=n1,n2", "filesystem:device": f"{_DISK} directory=/srv/www"}
"""The parameters without a default that change what a script makes."""
_SCRIPTS_WITHOUT_SERVICE = ("health", "virtual-ip", "followed-ip", "filesystem", "files")
"""`health` configures nothing, and `files` only copies. The others are the address, the check and the disk of a case."""
_PROMOTING_SCRIPTS = ("postgresql", "mariadb", "redis", "galera")

CHECKS = {
    "none": "",
    "plain": "check=http://127.0.0.1/",
    "first": "check=http://127.0.0.1/",
    "strict": "check=http://127.0.0.1/ strict=true",
    "slow": "check=/usr/local/bin/is-healthy fall=3 rise=2",
}
"""The check `first` is added before the service, as by `crm cluster init --check`."""
SECONDS = ("none", "address", "once", "everywhere", "once-apart", "everywhere-apart")
"""A second address, a second service behind the first address, or a second service behind an address of its own."""
CLUSTERS = ("pair", "witness", "trio")
FORMS = ("commands", "file")

COMMANDS = {
    "none": ("", ""),
    "move": ("resource move vip {standby}", "resource clear vip"),
    "move-service": ("resource move {service} {standby}", "resource clear {service}"),
    "ban": ("resource ban vip {holder}", "resource clear vip"),
    "standby": ("node standby {holder}", "node online {holder}"),
    "stop": ("resource stop {service}", "resource start {service}"),
    "maintenance": ("maintenance on", "maintenance off"),
    "cleanup": ("resource cleanup", ""),
    "drill": ("drill", ""),
    "apply": ("configure apply {file}", ""),
}
"""Each everyday command, and the command that ends its effect."""
DURATIONS = ("left-in-force", "undone")
FAULTS = (
    "dies",
    "hangs",
    "cannot-start",
    "cannot-start-anywhere",
    "check-fails",
    "check-fails-everywhere",
    "host-dies",
    "all-reboot",
)


class Case(NamedTuple):
    """One value of each choice. `script` is the name and the words of the first service's script."""

    script: str
    check: str = "none"
    second: str = "none"
    cluster: str = "pair"
    form: str = "commands"
    command: str = "none"
    duration: str = "left-in-force"
    fault: str = "dies"

    @property
    def name(self) -> str:
        script, *words = (word for word in self.script.split() if word not in _NEEDED_WORDS.get(self.script.split()[0], ""))
        return ",".join((script, *(word for word in words if not word.startswith(("dir", "fstype"))), *self[1:]))

    @property
    def has_manual_failover(self) -> bool:
        """True if the replica waits for a silent primary. Galera has no single primary."""
        return self.cluster == "pair" and self.is_promoted and not self.script.startswith("galera")

    @property
    def is_promoted(self) -> bool:
        return self.script.split()[0] in _PROMOTING_SCRIPTS

    @property
    def runs_once(self) -> bool:
        """Whether the first service runs only on the node that has its address."""
        return not (self.is_promoted or "runs=everywhere" in self.script)

    def script_lines(self) -> list[str]:
        """Return the words after `crm script run`, for a cluster that has the first address."""
        lines = [f"{self.script} id={FIRST_SERVICE}"]
        if check := CHECKS[self.check]:
            lines.insert(0 if self.check == "first" else 1, f"followed-ip id={CHECK} {check}")
        runs, _, is_apart = self.second.partition("-")
        if is_apart or runs == "address":
            lines.append(f"virtual-ip id={SECOND_ADDRESS} ip={SECOND_IP}/24")
        if runs in ("once", "everywhere"):
            lines.append(f"service unit={SECOND_SERVICE} runs={runs} ip={SECOND_IP if is_apart else ADDRESS}")
        return lines


@cache
def scripts() -> tuple[str, ...]:
    """Return the name and the words of each script that sets up a service, once for each value of each of its options.

    An option with one value only accepts a risk. The cases leave it out, as do the clusters of earlier releases.
    """
    found = []
    for name in sorted(file.stem for file in Path(BUILTIN_SCRIPTS_DIR).glob("*.yml")):
        if name in _SCRIPTS_WITHOUT_SERVICE:
            continue
        needed = _NEEDED_WORDS.get(name, "")
        parameters = dict(parameters_of(ScriptFiles().load(name)))
        listed = [[f"{key}={value}" for value in each.values] for key, each in parameters.items() if len(each.values) > 1]
        optional = [("", words) for key, words in _OPTIONAL_WORDS.items() if key in parameters and words.split()[0] not in needed]
        found += [" ".join(filter(None, (name, needed, *words))) for words in product(*listed, *optional)]
    return tuple(found)


def values_by_choice() -> Mapping[str, tuple[str, ...]]:
    values = scripts(), tuple(CHECKS), SECONDS, CLUSTERS, FORMS, tuple(COMMANDS), DURATIONS, FAULTS
    return dict(zip(Case._fields, values, strict=True))


def draw_case(chance: SeededRandom) -> Case:
    return Case(*map(chance.choice, values_by_choice().values()))


Pair = tuple[tuple[str, str], tuple[str, str]]
"""Two choices, each as its name and its value."""


def pairs_in(case: Case) -> Iterator[Pair]:
    """Yield the pairs that a case puts to the test. A check that is not configured cannot fail."""
    is_fault_idle = case.fault.startswith("check") and case.check == "none"
    return combinations((each for each in case._asdict().items() if not (is_fault_idle and each[0] == "fault")), 2)


def all_pairs() -> set[Pair]:
    choices = [[(name, value) for value in values] for name, values in values_by_choice().items()]
    pairs = {pair for one, other in combinations(choices, 2) for pair in product(one, other)}
    return pairs - {(("check", "none"), ("fault", fault)) for fault in FAULTS if fault.startswith("check")}


@cache
def pairwise_cases() -> tuple[Case, ...]:
    """Return cases that together have all pairs. Each begins with a missing pair, and greedily takes as many others as it can."""
    chance, missing, cases = SeededRandom(1, "pairwise"), all_pairs(), []
    while missing:
        fixed = dict(min(missing, key=lambda pair: (pair[0][0] != "script", pair)))
        case = draw_case(chance)._replace(**fixed)
        for name in 2 * [name for name in Case._fields if name not in fixed]:
            variants = (case._replace(**{name: value}) for value in chance.shuffled(values_by_choice()[name]))
            case = max(variants, key=lambda variant: len(missing.intersection(pairs_in(variant))))
        missing.difference_update(pairs_in(case))
        cases.append(case)
    return tuple(cases)
