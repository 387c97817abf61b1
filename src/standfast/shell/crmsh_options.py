"""Parses the options of `cluster init`, `join`, `remove` and `report`, including the options that crmsh has.

`crm report` takes crmsh's options and `crm_report` takes Pacemaker's. Some letters have different meanings in the two.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.routed_by import DRIVER_SYNTAX
from standfast.cli.option_parser import option, parse_options
from standfast.shell.hosts.ssh_logins import without_user

INIT_HELP = f"""\
usage: crm cluster init [OPTIONS]
       crm cluster init sbd -s DISK [-s DISK -s DISK] [-w WATCHDOG] [-y]
       crm cluster init sbd -S [-w WATCHDOG]

  -y, --yes                  do not ask for confirmation
  -n, --name NAME            name of the cluster (default hacluster)
  -i, --interface IF         interface or address for the traffic between the nodes; a second -i makes a second link
  -M, --multi-heartbeats     make a second link in this host's other network
  -I, --ipv6                 use IPv6 addresses for the links
  -A, --vip ADDRESS/PREFIX   the failover IP
      --routed-by DRIVER     tell the provider where it is (docs/clouds.md):
                             {", ".join(DRIVER_SYNTAX.values())}
  -N, --node HOST            also add this host, over ssh; may be repeated
  -s, --sbd-device DISK      fence with a shared disk; up to three
  -S, --enable-sbd           fence by watchdogs alone, in a cluster of three nodes or more
  -w, --watchdog WATCHDOG    device or kernel module for SBD

To make the failover IP follow a health check:

  --check CHECK              a command, a URL or HOST:PORT, checked on every host
  --follow patroni           Patroni's leader
  --interval, --timeout      check interval and timeout (2s, 1500ms)
  --fall, --rise             consecutive failures or successes needed (1)
  --strict                   take the address down if the check fails on all hosts (default: keep it)
"""

CRMSH_INIT_STAGES = ("ssh", "csync2", "corosync", "cluster")
CRMSH_JOIN_STAGES = ("ssh", "csync2", "ssh_merge", "cluster")
_UNSUPPORTED_STORAGE_OPTION_HINT = (
    "crm script list has file systems; others are ordinary resources (crm configure help primitive)"
)
_QUORUM_DEVICE_HINT = "quorum { device { } } in corosync.conf (crm corosync edit): docs/third-vote.md"
_REPLACEMENT_HINTS: Mapping[str, str] = {
    **dict.fromkeys(
        ("--ocfs2-device", "--cluster-lvm2", "--mount-point", "ocfs2", "vgfs", "gfs2"), _UNSUPPORTED_STORAGE_OPTION_HINT
    ),
    **dict.fromkeys(("--qdevice", "qdevice"), _QUORUM_DEVICE_HINT),
    "admin": "crm configure primitive admin-ip IPaddr2 params ip=ADDRESS",
}
"""For each unsupported crmsh option or stage, a hint about what to use instead."""

_YES_OPTION = option("yes", "y", "yes")
_IGNORED_OPTIONS = (
    *(option("idle", *names) for names in (("q", "quiet"), ("u", "unicast"), ("x", "skip-csync2-sync"), ("use-ssh-agent",))),
    option("idle", "no-overwrite-sshkey"),
    option("idle", "t", "transport", takes="value"),
)
_LINK_ADDRESS_OPTION = option("address", "i", "interface", "address", takes="value")
_WATCHDOG_OPTION = option("watchdog", "w", "watchdog", takes="value")
_HEALTH_CHECK_OPTIONS = ("check", "follow", "interval", "fall", "rise", "timeout")
INIT_OPTIONS = (
    _YES_OPTION,
    _LINK_ADDRESS_OPTION,
    _WATCHDOG_OPTION,
    *_IGNORED_OPTIONS,
    option("name", "n", "name", takes="value"),
    option("vip", "A", "vip", "admin-ip", takes="value"),
    option("routed-by", "routed-by", takes="value"),
    option("node", "N", "node", takes="value"),
    option("disk", "s", "sbd-device", takes="value"),
    option("diskless", "S", "enable-sbd"),
    option("strict", "strict"),
    *(option(name, name, takes="value") for name in _HEALTH_CHECK_OPTIONS),
    *(option("--qdevice", f"qdevice-{name}", takes="value") for name in ("port", "algo", "tie-breaker", "tls")),
    *(option("--qdevice", name, takes="value") for name in ("qnetd-hostname", "qdevice-heuristics", "qdevice-heuristics-mode")),
    option("--ocfs2-device", "o", "ocfs2-device", takes="value"),
    option("--cluster-lvm2", "C", "cluster-lvm2"),
    option("--mount-point", "m", "mount-point", takes="value"),
    option("second-link", "M", "multi-heartbeats"),
    option("multicast", "U", "multicast"),
    option("ipv6", "I", "ipv6"),
)
_JOIN_OPTIONS = (
    _YES_OPTION,
    _LINK_ADDRESS_OPTION,
    _WATCHDOG_OPTION,
    *_IGNORED_OPTIONS,
    option("member", "c", "cluster-node", takes="value"),
    option("replace", "replace"),
)
_REMOVE_OPTIONS = (
    _YES_OPTION,
    *_IGNORED_OPTIONS,
    option("force", "F", "force"),
    option("member", "c", "cluster-node", takes="value"),
    option("--qdevice", "qdevice"),
)

REPORT_HELP = """\
usage: crm report [-f TIME] [-t TIME] [OPTIONS] [DEST]

  -f, --from TIME      start of the period to collect (default 12 hours ago): "2026-12-21 03:00:00", 3:00, 2pm, yesterday, 2h
  -t, --to TIME        end of the period (default now)
  -n, --nodes NODES    these nodes only (default all)
  -S, --single-node    this node only
  -l, -E FILE          also include this file, such as a service's log
  -p PATTERN           mask values of these names, too (a regular expression; passwords, secrets and tokens always are)
  -L PATTERN           also copy matching log lines to analysis.txt (a regular expression; errors always are)
  -d, --as-directory   create a directory instead of an archive
  -Z                   overwrite a directory of that name (an archive is always overwritten)
  -V                   print the version
  DEST                 name of the archive without its extension, - for standard output (default crm_report-DATE)

-n, -l, -E, -p and -L may be repeated. -M leaves out the system's log.
-u, -X, -e, -D, -Q, -s and -v are accepted and do nothing: ssh uses ~/.ssh/config,
no editor is opened, and secrets are masked anyway.
"""

_REPORT_OPTIONS = (
    option("--from", "f", "from", takes="value"),
    option("--to", "t", "to", takes="value"),
    option("--nodes", "n", "node", "nodes", takes="value"),
    option("-E", "l", "E", "logfile", takes="value"),
    option("-p", "p", takes="value"),
    option("-L", "L", takes="value"),
    option("--dest", "dest", takes="value"),
    option("--single-node", "S", "single-node"),
    option("-M", "M"),
    option("--as-directory", "d", "as-directory"),
    option("--replace", "Z", "replace"),
    option("--version", "V", "version"),
    option("--features", "features"),
    option("--help", "h", "help"),
    *(option("", *names, takes="value") for names in (("u", "user"), ("X",), ("e", "rsh"), ("c", "cluster"), ("max-depth",))),
    *(option("", letter) for letter in "DQsvC"),
    *(option("", name) for name in ("corosync", "sos-mode")),
)
"""The options of `crm report`. The first field of each is the equivalent option of crm_report, or "" if it is ignored."""


class SbdArguments(NamedTuple):
    """The SBD arguments of `cluster init`.

    `is_alone` is True for `cluster init sbd`, which only adds SBD to a running cluster and creates no new one.
    """

    disks: tuple[str, ...] = ()
    watchdog: str = ""
    is_alone: bool = False
    is_diskless: bool = False


@dataclass(frozen=True, slots=True)
class InitArguments:
    """The parsed arguments of `cluster init`.

    `links` holds interfaces or addresses. `nodes` holds the hosts to add. `check` holds the health check options by name.
    """

    name: str
    vip: str
    links: tuple[str, ...]
    nodes: tuple[str, ...]
    sbd: SbdArguments
    check: Mapping[str, str]
    is_agreed: bool
    routed_by: str = ""
    is_ipv6: bool = False
    wants_second_link: bool = False
    wants_multicast: bool = False


def parse_init_arguments(words: Sequence[str], default_name: str) -> InitArguments:
    """Parse the arguments of `cluster init`. Raise Refused for crmsh options and stages that this shell does not support."""
    given = parse_options(words, INIT_OPTIONS)
    _refuse_unsupported_options((*(key for key, _ in given.given), *given.rest))
    if step := next((word for word in given.rest if word in CRMSH_INIT_STAGES), ""):
        raise Refused(error("shell.elsewhere", f"{step} is not a separate stage here", "", "crm cluster init does them all"))
    if given.rest not in ((), ("sbd",)):
        what = f"{' '.join(given.rest)!r} is not understood"
        raise Refused(error("shell.usage", what, "", "crm cluster init -N HOST adds hosts; --help lists the options"))
    disks = tuple(disk for value in given.values("disk") for disk in value.split(";") if disk)
    sbd = SbdArguments(disks, given.value("watchdog"), bool(given.rest), "diskless" in given)
    check = {f"--{name}": given.value(name) or "yes" for name in (*_HEALTH_CHECK_OPTIONS, "strict") if name in given}
    nodes = tuple(node for value in given.values("node") for node in value.split())
    links = tuple(given.values("address"))
    name, vip = given.value("name", default_name), given.value("vip")
    return InitArguments(
        name,
        vip,
        links,
        nodes,
        sbd,
        check,
        is_agreed="yes" in given,
        routed_by=given.value("routed-by"),
        is_ipv6="ipv6" in given,
        wants_second_link="second-link" in given,
        wants_multicast="multicast" in given,
    )


class JoinArguments(NamedTuple):
    """The parsed arguments of `cluster join`. The join token is read from `file`, or fetched from `member` over ssh."""

    file: str
    member: str
    is_replacing: bool
    watchdog: str = ""
    is_agreed: bool = False
    interfaces: tuple[str, ...] = ()


def parse_join_arguments(words: Sequence[str], usage: str) -> JoinArguments:
    """Parse the arguments of `cluster join`. Raise Refused if they are invalid."""
    given = parse_options(words, _JOIN_OPTIONS)
    if given.rest and given.rest[0] in CRMSH_JOIN_STAGES and "member" in given:
        what = f"{given.rest[0]} is not a separate stage here"
        raise Refused(error("shell.elsewhere", what, "", f"crm cluster join -c {quoted(given.value('member'))} does them all"))
    if len(given.rest) > (0 if "member" in given else 1):
        raise Refused(error("shell.usage", "wrong usage", "", f"usage: {usage}"))
    member = given.value("member")
    interfaces = tuple(given.values("address"))
    return JoinArguments("".join(given.rest), member, "replace" in given, given.value("watchdog"), "yes" in given, interfaces)


class RemoveArguments(NamedTuple):
    """The parsed arguments of `cluster remove`."""

    names: tuple[str, ...]
    is_agreed: bool
    is_forced: bool


def parse_remove_arguments(words: Sequence[str]) -> RemoveArguments:
    """Parse the arguments of `cluster remove`. Raise Refused if they are invalid."""
    given = parse_options(words, _REMOVE_OPTIONS)
    _refuse_unsupported_options([key for key, _ in given.given])
    names = tuple(dict.fromkeys([*given.rest, *filter(None, [without_user(given.value("member"))])]))
    return RemoveArguments(names, "yes" in given, "force" in given)


def _refuse_unsupported_options(words: Sequence[str]) -> None:
    for word in words:
        if word in _REPLACEMENT_HINTS:
            raise Refused(error("shell.elsewhere", f"{word} of crmsh is not part of this shell", "", _REPLACEMENT_HINTS[word]))


def translate_report_arguments(words: Sequence[str]) -> list[str]:
    """Translate the arguments of `crm report` into arguments for crm_report. Raise Refused if they are invalid."""
    # Find the values of -D. In `-D 3`, the 3 is a depth and must not be taken for the report's name.
    depths = {index + 1 for index, word in enumerate(words) if word == "-D"}
    options = parse_options(
        [word for index, word in enumerate(words) if index not in depths or not word.isdecimal()], _REPORT_OPTIONS
    )
    found = []
    for name, value in options.given:
        for each in value.split() if name == "-L" else [value]:
            found += [part for part in (name, each) if part] if name else []
    if "--as-directory" not in options and "--replace" not in options:
        found.append("--replace")
    return [*found, *(["--"] if options.rest else []), *options.rest]
