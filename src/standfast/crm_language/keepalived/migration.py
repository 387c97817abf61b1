"""Puts together what `standfast import` prints: the steps of the migration, the crm statements and the notes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from standfast.agents.notify.commands import removal_lines
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.crm_language.keepalived.markers import marked
from standfast.crm_language.keepalived.remainder import SOURCE_BESIDE_REMAINDER, conf_without_vrrp, has_load_balancer, sync_daemon
from standfast.crm_language.keepalived.script_review import ThisHost, follow_keepalived, review_scripts
from standfast.crm_language.keepalived.services import find_services
from standfast.crm_language.keepalived.settings import Host
from standfast.crm_language.keepalived.syntax import COMMENTED_NOTIFY_CODE, refuse_unreadable_values
from standfast.crm_language.keepalived.translation import Translation

PLACEHOLDER_STATE_FILE = "/run/resource-agents/Dummy-{}.state"
"""The file by which ocf:heartbeat:Dummy knows that it runs on a host."""


def plan_migration(hosts: Sequence[Host], machine: ThisHost, mail_agent: str, reports: list[Report]) -> str:
    """Return the text for `crm configure load`. Complete `reports`, which holds what reading the files has found.

    If any report is an error, the text has no steps, because keepalived must stay.
    """
    for host in hosts:
        if not host.instances:
            why = "; ".join(report.what for report in reports if report.code == "keepalived.include")
            what = f"{host.file.where} has no vrrp_instance, so no address to take over"
            remedy = f"keep keepalived if you use it only for LVS; after a migration, import {SOURCE_BESIDE_REMAINDER}"
            raise Refused(error("keepalived.empty", what, why, remedy))
    services = find_services(hosts, reports)
    following = follow_keepalived(hosts, services, machine, reports)
    keeps_keepalived = following is not None
    translation = Translation(hosts, following or services, mail_agent, reports)
    reports += review_scripts(hosts, following or services, machine)
    reports += _report_hosts(hosts)
    reports += _report_differences_on_purpose(hosts)
    reports += _report_sync_daemons(hosts, keeps_keepalived=keeps_keepalived)
    reports[:] = _without_repeats(reports)

    errors = [report for report in reports if report.severity is Severity.ERROR]
    statements = translation.text
    refuse_unreadable_values(statements, reports)
    if errors:
        head = [
            "INCOMPLETE: leave keepalived running, and do not load this text. Mend these, and import again:",
            *_listed(errors),
        ]
    else:
        head = list(_steps(hosts, translation.placeholders, keeps_keepalived=keeps_keepalived, may_be_spread=len(services) > 1))
        statements = marked(statements, has_commented_notify_lines=any(each.code == COMMENTED_NOTIFY_CODE for each in reports))
    notes = ["Notes, and differences from keepalived:", *_listed([report for report in reports if report not in errors])]
    remainders = _remainders(hosts) if keeps_keepalived else ()
    return "\n".join((_comment(head), statements, _comment(notes), *map(_comment, remainders)))


def _has_scripts(hosts: Sequence[Host]) -> bool:
    return any(each.scripts for host in hosts for each in host.instances) or any(
        each.scripts for host in hosts for each in host.groups
    )


def _steps(hosts: Sequence[Host], placeholders: Sequence[str], *, keeps_keepalived: bool, may_be_spread: bool) -> Iterator[str]:
    """Yield the steps of the migration. `may_be_spread` says that several hosts can hold addresses at the same time."""
    steps = ["On one host: crm cluster init", "On each other host: crm cluster join, with a token from the first"]
    steps += [f"On the host that is MASTER of {name} now: touch {PLACEHOLDER_STATE_FILE.format(name)}" for name in placeholders]
    steps.append("On one of them, with this text in FILE: crm configure load update FILE")
    if _has_scripts(hosts):
        steps[-1] += "\n   Where an instance is not MASTER, its scripts are called with BACKUP or FAULT once more."
        steps.append("On each host, comment out keepalived's notify lines, and: systemctl reload keepalived")
        steps[-1] += "\n   Otherwise it calls them with STOP, and no MASTER follows."
    if may_be_spread:
        # No order of the hosts is safe then, because the keepalived that ends last would take the other hosts' addresses.
        # The notify lines go in an earlier reload, because keepalived calls the scripts of an instance that it removes.
        steps.append("If several hosts hold addresses (crm status): on each host, comment out each vrrp_instance that is MASTER")
        steps[-1] += "\n   on another host, with its vrrp_sync_group, and: systemctl reload keepalived"
        steps[-1] += "\n   Otherwise this keepalived takes those addresses too when the other one ends."
    if keeps_keepalived:
        commands = (
            f"mv -n keepalived.conf {SOURCE_BESIDE_REMAINDER}",
            f"standfast import --without-vrrp {SOURCE_BESIDE_REMAINDER} > keepalived.conf",
            "systemctl reload keepalived",
        )
        steps.append("On each host, replace keepalived.conf by the one at the end of this text. In /etc/keepalived:")
        steps[-1] += "".join(f"\n       {command}" for command in commands)
    else:
        steps.append("On each host: systemctl disable --now keepalived")
    if may_be_spread:
        steps[-1] += "\n   If one host has all addresses, do that last there, or another keepalived takes them too."
    else:
        steps[-1] += "\n   Do that last on the host that has the address (crm status), or another keepalived takes it too."
    if _has_scripts(hosts) or may_be_spread:
        source = SOURCE_BESIDE_REMAINDER if keeps_keepalived else "keepalived.conf"
        steps.append(f"On each host, restore the lines that you commented out in {source}, for a later import or a rollback.")
    yield "While keepalived runs, without an outage:"
    yield from (f"{number}. {step}" for number, step in enumerate(steps, start=1))
    yield "After a later edit of the files, repeat only the import, with --apply."
    # keepalived removes only the routes and rules that carry its own protocol number.
    removals = dict.fromkeys(line for host in hosts for each in host.instances for line in removal_lines(each.routes, each.rules))
    if removals:
        yield "For a rollback, after the cluster has stopped, on the host that has these routes and rules:"
        yield from (f"       {line}" for line in removals)


def _remainders(hosts: Sequence[Host]) -> Iterator[list[str]]:
    hosts_by_text: dict[str, list[str]] = {}
    for host in hosts:
        hosts_by_text.setdefault(conf_without_vrrp(host.file), []).append(host.name)
    for text, names in hosts_by_text.items():
        title = f"keepalived.conf for {' and '.join(names)}, as `standfast import --without-vrrp FILE` prints it there:"
        yield [title, *(f"  {line}" for line in text.splitlines())]


def _report_hosts(hosts: Sequence[Host]) -> Iterator[Report]:
    if len(hosts) == 1:
        what = "only one host's file is given, so all hosts get its checks, scripts and priority"
        why = "no host is preferred, three or more need quorum, and a router cannot be a peer because Standfast speaks no VRRP"
        yield warning("keepalived.hosts", what, why, "add the other hosts' files: HOST=FILE")
    if sum(not host.is_named for host in hosts) > 1:
        yield error("keepalived.hosts", "the files do not say which host each is for", "", "name the hosts: HOST=FILE")


def _report_differences_on_purpose(hosts: Sequence[Host]) -> Iterator[Report]:
    if _has_scripts(hosts):
        what = "with scripts for MASTER, a lost host is noticed after three times the longest advert_int, between 1 and 5.4 s"
        yield notice("keepalived.speed", what)
    else:
        yield notice("keepalived.speed", "a lost host is noticed within a second, whatever advert_int says")
    what = "a host that was cut off takes nothing from a living holder for a minute after its return"
    yield notice("keepalived.speed", what, "a flapping host must not move the address again and again")
    if _has_scripts(hosts):
        what = "a host's notify scripts run one after another, and those for MASTER run again after a split"
        yield notice("keepalived.scripts", what, "the last script to run must be that of the holder")
    if any(has_load_balancer(host.file) for host in hosts):
        yield notice("keepalived.lvs", "virtual_server stays with keepalived", "a host without keepalived holds no address")


def _report_sync_daemons(hosts: Sequence[Host], *, keeps_keepalived: bool) -> Iterator[Report]:
    for daemon in filter(None, (sync_daemon(host.file) for host in hosts)):
        if keeps_keepalived:
            yield notice("keepalived.lvs", f"keepalived keeps `{daemon.text}`", "it then sends and receives on every host")
        else:
            why = "if another program sets up the load balancer, each failover would break its connections"
            remedy = "start it at boot with ipvsadm --start-daemon, as master and as backup"
            yield warning("keepalived.lvs", "lvs_sync_daemon ends with keepalived", why, remedy, daemon.where)


def _without_repeats(reports: Sequence[Report]) -> list[Report]:
    """Return the reports, worst first. What several hosts' files have in common is reported for the first."""
    ranks = (Severity.ERROR, Severity.WARNING, Severity.NOTICE)
    found: dict[tuple[str, str], Report] = {}
    for report in sorted(reports, key=lambda each: ranks.index(each.severity)):
        found.setdefault((report.what, report.why), report)
    return list(found.values())


def _listed(reports: Sequence[Report]) -> list[str]:
    return [f"- {report.as_one_line()}" for report in reports]


def _comment(paragraphs: Sequence[str]) -> str:
    # A backslash at the end would join the next line to the comment.
    return "".join(f"# {line}{' #' if line.endswith(chr(92)) else ''}\n" for text in paragraphs for line in text.splitlines())
