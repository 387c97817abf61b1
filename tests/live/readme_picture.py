"""Retakes the README's picture of the web page. `./run picture` calls this, and it takes about three minutes.

Two live hosts serve nginx behind the failover IP. One of them loses power and returns, and the service is then moved back.
"""

from __future__ import annotations

import shlex
import tempfile
import time
from pathlib import Path

from standfast.web.timeline_html import TIMELINE_RANGES
from tests.live.rigs import chromium
from tests.live.rigs.player import Player
from tests.live.rigs.verdict_cluster import NGINX

PICTURE = Path(__file__).parents[2] / "docs" / "page.png"
SHOWN_RANGE = TIMELINE_RANGES["2m"]
POWER_CUT_AT_S, RETURN_AT_S, MOVE_AT_S = 30, 45, 70
"""The seconds after the start of the service at which each event happens. They spread the events over the timeline."""
VERDICT_S = 60.0

ADD_SERVICE = """
crm configure <<END
primitive nginx ocf:heartbeat:nginx params configfile=/etc/nginx/nginx.conf \
    op start timeout=40s op stop timeout=60s op monitor interval=10s timeout=30s
group web ha-vip nginx
commit
END
crm wait 40
"""


def type_on(player: Player, host: str, script: str) -> str:
    code, text = player.type("on", host, f"bash -ec {shlex.quote(script)}")
    assert code == 0, text
    return text


def play_story(player: Player) -> None:
    """Add the service and move it twice. Return when the history fills the whole timeline."""
    for host in ("1", "2"):
        type_on(player, host, f"echo {shlex.quote(NGINX.format(name='nginx', port=80, more=''))} >/etc/nginx/nginx.conf")
    type_on(player, "1", ADD_SERVICE)
    started_s = time.monotonic()

    def wait_until(at_s: int) -> None:
        time.sleep(max(0.0, started_s + at_s - time.monotonic()))

    holder, other = ("1", "2") if "test-node-1" in type_on(player, "1", "crm resource status ha-vip") else ("2", "1")
    wait_until(POWER_CUT_AT_S)
    player.type("cut", holder)
    player.type("kill", holder)
    wait_until(RETURN_AT_S)
    player.type("heal")
    wait_until(MOVE_AT_S)
    type_on(player, other, f"crm -w resource move web test-node-{holder}; crm resource clear web; crm cluster readiness || true")
    wait_until(SHOWN_RANGE.length_s)


def take_picture(player: Player, profile: Path) -> None:
    browser = chromium.Chromium(profile)
    try:
        tab = browser.tab(height=800)
        tab.open(type_on(player, "1", "crm web open 2>/dev/null").strip())
        tab.wait("All services are running", "Recent failovers")
        tab.go_to(SHOWN_RANGE.label)
        tab.wait(f"Last {SHOWN_RANGE.label}")
        player.wait("the verdict is shown", lambda: "is being checked" not in tab.text(), VERDICT_S)
        tab.screenshot(PICTURE)
    finally:
        browser.close()


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        player = Player(Path(folder) / "play")
        try:
            play_story(player)
            take_picture(player, Path(folder) / "profile")
        finally:
            player.end()
    print(f"wrote {PICTURE}")


if __name__ == "__main__":
    main()
