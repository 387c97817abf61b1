"""`./run bench page`: how soon the web page in an open browser shows a failover and a move.

Each time runs from the start of the address on its new holder to the browser's frame that shows it. The exit code is 1 if one of
them misses the goal.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from tests.live.rigs import chromium
from tests.live.rigs.player import NAMES, Player

from standfast.lab import lab_network

SCREEN_MS_GOAL = 300
WHEN_PAINTED = """(text) => {
  let onPainted;
  window.paintedMs = new Promise((resolve) => { onPainted = resolve; });
  const look = () => {
    if (!document.getElementById("services").innerText.includes(text)) return;
    observer.disconnect();
    requestAnimationFrame(() => onPainted(Date.now()));
  };
  const observer = new MutationObserver(look);
  observer.observe(document.querySelector("main"), {childList: true, subtree: true});
}"""
"""The page itself notes when it first shows `text`. Polling the text would slow down what is measured."""


def painted_after_ms(player: Player, browser: chromium.Chromium, displace: Callable[[str, str], object]) -> float:
    """Watch the standby's page while `displace(holder, standby)` brings the address there, and return how late it shows that."""
    player.type("on", "1", "crm cluster wait-for-startup; crm wait 60")
    holder, standby = player.holder_and_standby()
    tab = browser.tab(height=640)
    tab.open(player.page_link(standby))
    tab.wait("All services are running", f"Started on {NAMES[holder]}")
    tab.run(f"({WHEN_PAINTED})({json.dumps(f'Started on {NAMES[standby]}')})")
    displace(holder, standby)
    painted_ms = float(tab.run("window.paintedMs"))
    failovers = json.loads(player.type("on", standby, "crm history failovers -o json")[1])
    return painted_ms - float(failovers[-1]["at_us"]) / 1000


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench page", description=__doc__)
    parser.parse_args()
    if obstacle := lab_network.try_building_a_host():
        parser.error(obstacle)
    if not chromium.is_there():
        parser.error(f"{chromium.PROGRAM} is not installed: apt-get install chromium")

    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.callback((player := Player(folder / "play")).end)
        stack.callback((browser := chromium.Chromium(folder / "profile")).close)
        player.wait_until_page_is_served()
        failover_ms = painted_after_ms(player, browser, lambda holder, _: player.type("cut", holder))
        player.type("heal")
        move_ms = painted_after_ms(
            player, browser, lambda holder, to: player.type("on", holder, f"crm resource move ha-vip {NAMES[to]}")
        )

    print(f"on the screen after {failover_ms:.0f} ms (failover) and {move_ms:.0f} ms (move); the goal is {SCREEN_MS_GOAL} ms")
    return 0 if max(failover_ms, move_ms) < SCREEN_MS_GOAL else 1


if __name__ == "__main__":
    sys.exit(main())
