"""Reads the guides' TOML files."""

from __future__ import annotations

import tomllib
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).parent


@dataclass(frozen=True)
class Guide:
    """A cluster as a public guide sets it up. Its nodes are called node1, node2 and so on."""

    name: str
    sources: list[str]
    packages: list[str]
    """The Debian packages that the administrator installs by hand."""
    corosync_conf: str
    """OWN_ADDRESS stands for the address of the node that has the file."""
    commands: str
    """The shell commands that configure the running Pacemaker."""
    token_ms: int
    """The token timeout that Corosync uses with this corosync.conf."""
    client_needs: list[str]
    """What a node must run to serve the client: resources, `RESOURCE.promoted`, and `address` for the failover IP."""
    nodes: int = 2
    networks: int = 1
    has_key: bool = True
    is_routed_by_cloud: bool = False
    """If true, a load balancer or a route leads the client to the serving node. Otherwise the client relies on ARP."""
    random_fence_delay_s: int = 0
    """The largest pcmk_delay_max."""
    sbd: dict[str, int] | None = None
    """The timeouts on the SBD disk: watchdog_s and msgwait_s."""

    @property
    def node_names(self) -> list[str]:
        return [f"node{number}" for number in range(1, self.nodes + 1)]


def all_guides() -> list[Guide]:
    """Return all guides, the slowest first."""
    guides = [Guide(path.stem, **tomllib.loads(path.read_text())) for path in sorted(FOLDER.glob("*.toml"))]
    return sorted(guides, key=lambda guide: -guide.token_ms - 1000 * (guide.sbd or {}).get("msgwait_s", 0))
