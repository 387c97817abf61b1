"""`standfast demo` runs the steps of lab/demo_steps.py, and shows them live in the terminal or as one JSON document.

Its processes, namespaces and files are removed when it exits, even after an error. If the machine refuses namespaces, it
runs the steps of lab/simulated_demo.py instead.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from enum import Enum
from typing import Any

from rich.console import Console, Group, RenderableType
from rich.constrain import Constrain
from rich.live import Live
from rich.padding import Padding
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from standfast import __version__
from standfast.base.exit_codes import EXIT_ERROR, EXIT_INTERRUPTED, EXIT_USAGE
from standfast.base.report import Report
from standfast.lab.cluster_stacks import ON_ENGINES, FromBareHosts
from standfast.lab.demo_steps import PAUSE_S, Demonstration, DemoRun, DemoStep, Listener, OpenStackDemonstration
from standfast.lab.lab_network import CLIENT_IP, VIP
from standfast.lab.machine_rights import acquire_lab_rights
from standfast.lab.openstack_servers import Project
from standfast.lab.outage_measurements import Rig

DISPLAY_WIDTH_COLUMNS = 80
TIMELINE_SPAN_S = 6.0
SECONDS_PER_TIMELINE_CELL = 0.1
FRAMES_PER_S = 8
SIMULATION_NOTICE = "Hosts and times are simulated. The decisions come from Standfast's real code."
HOST_COLOURS = ("cyan", "magenta")
_STYLE_BY_HOST_STATE = {"off": "dim", "up": "green", "cut off": "red", "frozen": "blue"}


def main(argv: Sequence[str] | None = None) -> int:
    """Run the demo. Return 0 if every step had the expected result."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = _parse_options(words)
    obstacle = None
    if not options.simulated:
        obstacle = acquire_lab_rights([sys.executable, "-m", "standfast.tools.demo", *words], "./run demo")
    is_simulated = options.simulated or obstacle is not None
    if is_simulated and (options.openstack or options.engine != "embedded"):
        sys.stderr.write("demo: --openstack and --engine need live hosts\n" + _way_to_live_demo(obstacle))
        return EXIT_USAGE
    if reason := ON_ENGINES[options.engine].missing():
        sys.stderr.write(f"demo: {reason}\n")
        return EXIT_USAGE
    if options.openstack and "OPENSTACK_BASE_PORT" not in os.environ:
        sys.stderr.write("demo: --openstack needs the services that ./run demo --openstack brings up\n")
        return EXIT_USAGE

    for sign in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(sign, lambda *_: sys.exit(EXIT_INTERRUPTED))
    try:
        return _run_simulated_demo(options, obstacle) if is_simulated else _run_demo(options)
    except KeyboardInterrupt:
        sys.stderr.write("demo: interrupted; nothing is left behind\n")
        return EXIT_INTERRUPTED
    except RuntimeError as fault:
        sys.stderr.write(f"demo: {fault}\n")
        return EXIT_ERROR


def _way_to_live_demo(obstacle: Report | None) -> str:
    if obstacle is None:
        return "For the live demo, leave out --simulated.\n"
    return f"The live demo cannot run: {obstacle.what}.\n  cause: {obstacle.why}\n  fix:   {obstacle.remedy}\n"


def _run_simulated_demo(options: argparse.Namespace, obstacle: Report | None) -> int:
    from standfast.lab.simulated_demo import SimulatedDemonstration

    if options.json:
        demonstration = SimulatedDemonstration(Listener(), 0.0)
        is_ok = demonstration.play()
        sys.stdout.write(json.dumps(demo_results_as_json(demonstration), indent=1) + "\n")
        sys.stderr.write(_way_to_live_demo(obstacle))
    else:
        sys.stdout.write(f"{SIMULATION_NOTICE}\n\n")
        demonstration = SimulatedDemonstration(PlainProgressPrinter(), 0.0 if options.no_wait else PAUSE_S)
        is_ok = demonstration.play()
        Console(width=DISPLAY_WIDTH_COLUMNS).print("", summary(demonstration, SummaryDetail.RESULT))
        sys.stdout.write(f"\n{SIMULATION_NOTICE}\n{_way_to_live_demo(obstacle)}")
    return 0 if is_ok else EXIT_ERROR


def _run_demo(options: argparse.Namespace) -> int:
    is_json, pause_s = options.json, 0.0 if options.no_wait else PAUSE_S
    console = Console()
    listener = Listener() if is_json else PlainProgressPrinter()
    is_live = console.is_terminal and not is_json
    with contextlib.ExitStack() as ends:
        is_bare = options.engine == "embedded" and not options.openstack
        rig = ends.enter_context(Rig(FromBareHosts if is_bare else ON_ENGINES[options.engine]))
        heard = Listener() if is_live else listener
        if options.openstack:
            demonstration: Demonstration = OpenStackDemonstration(rig, ends.enter_context(Project(rig.lab)), heard, pause_s)
        else:
            demonstration = Demonstration(rig, heard, pause_s)
        screen = Live(
            get_renderable=lambda: render_frame(demonstration), console=console, refresh_per_second=FRAMES_PER_S, transient=True
        )
        with screen if is_live else contextlib.nullcontext():
            is_ok = demonstration.play()
        if is_json:
            sys.stdout.write(json.dumps(demo_results_as_json(demonstration), indent=1) + "\n")
        elif is_live:
            console.print(summary_that_fits_terminal(demonstration, console))
        else:
            # Leave the commands out of the summary, because they were printed while the demo ran.
            Console(width=DISPLAY_WIDTH_COLUMNS).print(summary(demonstration, SummaryDetail.RESULT))

    return 0 if is_ok else EXIT_ERROR


class PlainProgressPrinter(Listener):
    """Prints the demo's progress as plain lines, for a pipe or a log."""

    def began(self, step: DemoStep) -> None:
        self._print_line(f"== {step.title}")

    def typed(self, host: str, line: str) -> None:
        self._print_line(f"   {format_prompt_line(host, line)}")

    def ended(self, step: DemoStep) -> None:
        self._print_line(f"   {step_result_text(step)}" + (f"; served by {step.holder}" if step.holder else ""))

    @staticmethod
    def _print_line(text: str) -> None:
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


def step_result_text(step: DemoStep) -> str:
    """Describe the result of a demo step, including the longest outage that the client saw."""
    gap = "" if step.outage_s is None else f"longest gap {format_outage(step.outage_s)}"
    words = "; ".join(part for part in (gap, step.detail.removeprefix("; ")) if part)
    return words if step.is_ok else f"FAILED: {words}"


def format_outage(outage_s: float) -> str:
    """Format an outage duration in milliseconds or seconds."""
    if 0 < outage_s < 0.001:
        return "<1 ms"
    return f"{outage_s * 1000:.0f} ms" if outage_s < 1 else f"{outage_s:.2f} s"


def demo_results_as_json(demonstration: DemoRun) -> dict[str, Any]:
    """Return the demo's results as a JSON object.

    In it, `interval_s` is how often the test client sends a request, and `outage_s` is the longest time without a reply.
    A simulation sees every outage, however short, so its interval is 0.
    """
    return {
        "demo": demonstration.name,
        "simulated": not isinstance(demonstration, Demonstration),
        "version": __version__,
        "address": VIP,
        "client": {
            "address": CLIENT_IP,
            "interval_s": demonstration.rig.probe.interval_s if isinstance(demonstration, Demonstration) else 0,
            "saw_two_holders": demonstration.saw_two_holders,
        },
        "ok": all(step.is_ok for step in demonstration.steps),
        "steps": [
            {
                "title": step.title,
                "typed": [{"host": host, "line": line} for host, line in step.typed],
                "outage_s": None if step.outage_s is None else round(step.outage_s, 4),
                "holder": step.holder,
                "detail": step.detail,
                "ok": step.is_ok,
            }
            for step in demonstration.steps
        ],
    }


def render_frame(demonstration: Demonstration) -> Group:
    """Render one frame of the live display (hosts, client and steps) to fit 80 columns and 24 rows."""
    title = Text.assemble(("Standfast", "bold"), f": two hosts, one failover IP {VIP}")
    return Group(
        Panel(Group(_render_hosts(demonstration), *_render_client(demonstration)), title=title, border_style="dim"),
        _render_steps(demonstration),
    )


def _render_steps(demonstration: Demonstration) -> Table:
    """Render a table with one row per demo step, followed by the commands of the current step."""
    table = Table.grid(padding=(0, 1), expand=True)
    table.add_column(width=1)
    table.add_column(no_wrap=True, ratio=1)
    table.add_column(justify="right", width=7)
    table.add_column(width=11, no_wrap=True)
    for step in demonstration.steps:
        outage = "" if step.outage_s is None else format_outage(step.outage_s)
        table.add_row(
            _step_status_mark(step),
            step.title,
            Text(outage, style="bold"),
            Text(step.holder, style=_host_colour(demonstration, step.holder)),
        )
    for host, line in demonstration.steps[-1].typed[-4:] if demonstration.steps else ():
        table.add_row("", Text(format_prompt_line(host, line), style="dim"), "", "")
    return table


def summary_that_fits_terminal(demonstration: Demonstration, console: Console) -> Group:
    """Return the most detailed summary that fits the terminal's height, leaving a line for the prompt."""
    for details in SummaryDetail:
        table = summary(demonstration, details)
        if len(console.render_lines(table)) < console.height:
            break
    return table


class SummaryDetail(Enum):
    """How much detail the demo's summary shows below each step."""

    ALL = "commands and their results"
    RESULT = "result"
    NONE = "nothing, unless it failed"


def summary(demonstration: DemoRun, details: SummaryDetail = SummaryDetail.ALL) -> Group:
    """Render the final summary of all demo steps. `details` selects how much is shown below each step."""
    rows: list[RenderableType] = [
        _step_row(Text(), Text("What the client saw", "bold"), Text("longest gap", "dim"), Text("served by", "dim"))
    ]
    for step in demonstration.steps:
        outage = Text("" if step.outage_s is None else format_outage(step.outage_s), "bold")
        rows.append(
            _step_row(
                _step_status_mark(step), Text(step.title), outage, Text(step.holder, _host_colour(demonstration, step.holder))
            )
        )
        commands = step.typed[:1] if details is SummaryDetail.ALL else []
        below = [Text(format_prompt_line(host, line), "dim", no_wrap=True, overflow="ellipsis") for host, line in commands]
        if step.detail and (details is not SummaryDetail.NONE or not step.is_ok):
            below.append(Text(step.detail.removeprefix("; "), "dim" if step.is_ok else "red"))
        rows += [Constrain(Padding(text, (0, 0, 0, 4), expand=False), DISPLAY_WIDTH_COLUMNS) for text in below]
    seen = Text("yes", "red") if demonstration.saw_two_holders else "never"
    return Group(*rows, Text.assemble("Both hosts answered the client at the same time: ", seen))


def _step_row(mark: Text, title: Text, gap: Text, holder: Text) -> RenderableType:
    row = Table.grid(padding=(0, 1), expand=True)
    row.add_column(width=1)
    row.add_column(ratio=1)
    row.add_column(justify="right", width=11)
    row.add_column(width=12, no_wrap=True)
    row.add_row(mark, title, gap, Text.assemble(" ", holder))
    return Constrain(row, DISPLAY_WIDTH_COLUMNS)


def format_prompt_line(host: str, line: str) -> str:
    """Format a demo command with its host's prompt. A line in parentheses describes an action, and gets no prompt."""
    return f"{host}{' ' if line.startswith('(') else '# '}{line}"


def _step_status_mark(step: DemoStep) -> Text:
    return Text("●", "yellow") if not step.is_done else Text("✓", "green") if step.is_ok else Text("✗", "red")


def _render_hosts(demonstration: Demonstration) -> Table:
    holders = demonstration.rig.watch.holders()
    table = Table.grid(padding=(0, 3))
    for name, host in demonstration.rig.lab.hosts.items():
        state = demonstration.states[name]
        holds = Text(f"◆ holds {VIP}", style=f"bold {_host_colour(demonstration, name)}") if name in holders else Text("")
        table.add_row(
            Text(name, style=_host_colour(demonstration, name)),
            host.address,
            Text(state, style=_STYLE_BY_HOST_STATE[state]),
            holds,
        )
    return table


def _render_client(demonstration: Demonstration) -> Iterator[Text]:
    now_s = time.monotonic()
    probe = demonstration.rig.probe
    answers = probe.answers(now_s - TIMELINE_SPAN_S)
    rate = sum(answer.at_s > now_s - 1 for answer in answers)
    holder = probe.holder()
    yield Text.assemble(
        f"client {CLIENT_IP} asks every {probe.interval_s * 1000:g} ms: {rate:3d} answers/s from ",
        (holder or "nobody", _host_colour(demonstration, holder) if holder else "bold red"),
    )
    cells = [""] * round(TIMELINE_SPAN_S / SECONDS_PER_TIMELINE_CELL)
    for answer in answers:
        place = int((answer.at_s - now_s + TIMELINE_SPAN_S) / SECONDS_PER_TIMELINE_CELL)
        if 0 <= place < len(cells):
            cells[place] = answer.host
    lane = Text("the last 6 s  ")
    for host in cells:
        lane.append("█" if host else "·", style=_host_colour(demonstration, host) if host else "red")
    yield lane


def _host_colour(demonstration: DemoRun, name: str) -> str:
    names = list(demonstration.states)
    return HOST_COLOURS[names.index(name) % len(HOST_COLOURS)] if name in names else ""


def _parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="demo", description="two hosts, one failover IP, and what goes wrong with it")
    parser.add_argument("--json", action="store_true", help="one JSON document instead of the live picture")
    parser.add_argument("--engine", choices=list(ON_ENGINES), default="embedded", help="the cluster layer (default: embedded)")
    parser.add_argument("--openstack", action="store_true", help="the hosts are servers of an OpenStack project")
    parser.add_argument("--simulated", action="store_true", help="simulated hosts (the default if namespaces are refused)")
    parser.add_argument("--no-wait", action="store_true", help="no pauses between the steps")
    return parser.parse_args(words)


if __name__ == "__main__":
    sys.exit(main())
