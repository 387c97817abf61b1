"""What connections to a Corosync and to an etcd have in common.

The manager's connection to a Corosync or an etcd, which may go away: performs the effects of a LayerOutage.

Owns: the timer, the number on the disk, and that nothing is told inside of the step that has asked for it. Does not own: the
connection itself (corosync_connection.py, etcd_connection.py), any decision (engine/layer_outage.py).

The tools' socket (engine.sock) where a provider outside of Standfast is the cluster layer: the same verbs, answered for it.

Owns: the socket and its rights. Does not own: any provider, nor what its state looks like (cluster_layer_connection.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Protocol

import msgspec

from standfast.api.permissions import may_watch
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.report import Report, error
from standfast.engine.engine_contract import ClientEvent, ClientRequest, EngineStatus
from standfast.engine.engine_effects import Persist, Requested, ToClient
from standfast.engine.layer_outage import LayerLost, LayerOutage, LayerSaid, LonePartition, OutageInput, ToLayer, ViewLost
from standfast.engine.view_numbers import SEQ_BYTES_MAX, SEQ_FILE
from standfast.runtime.api_server import Caller, Json, LineServer, failure, success
from standfast.runtime.call_with_deadline import Stuck, Unreachable
from standfast.runtime.journal_file import read_file, write_or_tell
from standfast.runtime.manager.cluster_layer_connection import ClusterLayerConnection, Lost, NodeNames, Said


class OtherEngineConnection(ClusterLayerConnection, Protocol):
    """The connection to a cluster layer that lives without this node's manager."""

    tells_along: bool
    """Whether its views name the members that came along."""

    @property
    def is_connected(self) -> bool:
        """Whether the cluster layer answers, with a view or not yet."""

    @property
    def keeps_place_until_s(self) -> tuple[float, float]:
        """Until when the others wait for this node, after a loss (of the loop's clock): where the cluster layer stays away, and
        where it is back in time."""


class InterruptibleConnection:
    """See the module, and ClusterLayerConnection."""

    def __init__(
        self, connection: OtherEngineConnection, name: str, nodes: NodeNames, state_dir: Path, tell: Callable[[Report], None]
    ) -> None:
        """`name` is what people call the cluster layer."""
        self._connection, self._nodes, self._state_dir, self._tell = connection, nodes, state_dir, tell
        self._outage = LayerOutage(name, self._partition)
        self._timer: asyncio.TimerHandle | None = None
        self._said: Said = lambda _: None
        self._lost: Lost = lambda _: None

    async def serve(self, said: Said, lost: Lost) -> None:
        self._said, self._lost = said, lost
        try:
            await self._connection.serve(lambda event: self._step(LayerSaid(event)), self._was_lost)
        finally:
            self._disarm()

    def say(self, request: ClientRequest) -> None:
        self._step(Requested(request), at_once=False)

    async def close(self) -> None:
        self._disarm()
        await self._connection.close()

    def _was_lost(self, reason: str) -> None:
        self._step(LayerLost(reason, *(int(until_s * 1e6) for until_s in self._connection.keeps_place_until_s)))

    def _partition(self) -> LonePartition:
        nodes, remembered = self._nodes, read_file(self._state_dir / SEQ_FILE, SEQ_BYTES_MAX)
        return LonePartition(nodes.local, nodes.votes, nodes.names, remembered, tells_along=self._connection.tells_along)

    def _step(self, event: OutageInput, *, at_once: bool = True) -> None:
        """`at_once` False: the manager asks in the middle of a step of its own, and is answered after it."""
        loop = asyncio.get_running_loop()
        for effect in self._outage.step(int(loop.time() * 1e6), event, is_connected=self._connection.is_connected):
            match effect:
                case ToClient(said):
                    if at_once:
                        self._said(said)
                    else:
                        loop.call_soon(self._answer, said)
                case ToLayer(request):
                    self._connection.say(request)
                case ViewLost(reason):
                    self._lost(reason)
                case SetTimer(at_us):
                    self._disarm()
                    self._timer = loop.call_at(at_us / 1e6, self._fired)
                case Persist(name, data):
                    if not write_or_tell(self._state_dir / name, data, self._tell):
                        return

    def _fired(self) -> None:
        self._timer = None
        self._step(TimerFired())

    def _answer(self, event: ClientEvent) -> None:
        if self._outage.is_alone:  # else the view that it belongs to is over
            self._said(event)

    def _disarm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


# ---- corosync tools server -------------------------------------------------------------------------------------------


VERBS = ("expected_votes", "votes", "cancel_wait_for_all", "kill", "leave")


class Provided(Protocol):
    """A provider, as the tools see it. All raise Unreachable or Stuck."""

    async def status(self) -> EngineStatus:
        """Its state."""

    async def adjust(self, verb: str, node: NodeId, value: int) -> None:
        """An operator's order, one of VERBS."""

    async def reload(self) -> list[Report]:
        """Read the configuration again."""


class ProviderTools:
    """Serves engine.sock for one provider."""

    def __init__(self, run_dir: Path, reopen_logs: Callable[[], None], admin_gid: int | None) -> None:
        self._server = LineServer(run_dir / "engine.sock", 0o660, self._asked, group=admin_gid, may_watch=may_watch)
        self._reopen_logs = reopen_logs
        self._provided: Provided | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    async def start(self, provided: Provided) -> None:
        self._provided = provided
        await self._server.start()

    async def stop(self) -> None:
        for task in list(self._tasks):
            task.cancel()
        await self._server.stop()

    def background(self, work: Coroutine[Any, Any, None]) -> None:
        """Something to be done meanwhile; it ends with the socket."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _asked(self, caller: Caller, request: Json) -> None:
        self.background(self._answer(caller, request))

    async def _answer(self, caller: Caller, request: Json) -> None:
        try:
            answer = await self._verb(caller, request)
        except (Unreachable, Stuck) as fault:
            answer = failure(request, error("engine.provider", "the cluster layer did not do it", str(fault)))
        self._server.send(caller.connection, answer)

    async def _verb(self, caller: Caller, request: Json) -> Json:
        assert self._provided is not None
        match request["verb"]:
            case "engine.status":
                return success(request, status=msgspec.to_builtins(await self._provided.status()))
            case "engine.reload" | "engine.adjust" if caller.uid != 0:
                what = "only root may adjust the engine"
                return failure(request, error("engine.not-root", what, "", "use sudo"), exit_code=4)
            case "engine.invite" | "engine.change" | "engine.files":
                what, why = "the nodes do not change their files together here", "Corosync or etcd is the cluster layer"
                remedy = "change them on each node, by the rules of that layer (docs/engines.md)"
                return failure(request, error("engine.other-layer", what, why, remedy))
            case "engine.reload":
                return success(request, reports=[report._asdict() for report in await self._provided.reload()])
            case "engine.adjust":
                verb, node, value = request.get("adjust"), request.get("node", 0), request.get("value", 0)
                if verb not in VERBS or not isinstance(node, int) or not isinstance(value, int):
                    remedy = f"one of {', '.join(VERBS)}"
                    return failure(request, error("engine.bad-adjustment", f"cannot adjust {verb!r}", "", remedy))
                await self._provided.adjust(verb, NodeId(node), value)
                return success(request)
            case "engine.reopen_logs":
                self._reopen_logs()
                return success(request)
            case other:
                return failure(request, error("engine.unknown-verb", f"unknown verb {other!r}"))
