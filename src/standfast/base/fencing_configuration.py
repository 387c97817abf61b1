"""Fencing devices and levels, which the scheduler reads from the CIB and fencing/ chooses among; why a fence agent failed."""

from __future__ import annotations

from standfast.base.dataclass import dataclass

LEVEL_INDEX_MAX = 9

Pairs = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class FenceDevice:
    """A fencing device. `nodes` may run its agent, those where it is started first; `parameters` are for all of them but those in
    `special`, which a rule makes differ; it `unfences` where nodes need its access when they join (meta attribute `provides`)."""

    id: str
    agent: str
    parameters: Pairs
    nodes: tuple[str, ...]
    special: tuple[tuple[str, Pairs], ...] = ()
    unfences: bool = False

    def parameters_on(self, node: str) -> Pairs:
        """Its parameters as a rule may have made them for one node."""
        return dict(self.special).get(node, self.parameters)


@dataclass(frozen=True, slots=True)
class FenceLevel:
    """One fencing level: `kind` is target | target-pattern | target-attribute, `key` the name, pattern or attribute, `value` the
    attribute's value."""

    index: int
    kind: str
    key: str
    value: str
    devices: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FencingConfiguration:
    """All of them. `attributes` are (node, its attributes), for target-attribute."""

    devices: tuple[FenceDevice, ...] = ()
    levels: tuple[FenceLevel, ...] = ()
    attributes: tuple[tuple[str, Pairs], ...] = ()
    timeout_ms: int = 60_000


USAGE_HINT = "Please use '-h' for usage"
"""What fail_usage() of fence-agents' library prints behind each reason."""


def last_reason(stderr: bytes) -> str:
    """The last line that says something, "" when none does."""
    lines = [line.strip() for line in stderr.decode(errors="replace").splitlines()]
    return next((line for line in reversed(lines) if line and not line.endswith(USAGE_HINT)), "")
