"""The guesses, each as the answers that the product would give without it. The product itself has no such switches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest.mock import patch

from standfast.agents.ip import admission
from standfast.agents.ip.address_inputs import AddressStepContext
from standfast.agents.ip.admission import Admission, Silence
from standfast.agents.ip.ip_effects import ReachabilitySurveyDone
from standfast.agents.ip.isolation_check import IsolationCheck, ReachabilityResult
from standfast.base.cib_values import INFINITY
from standfast.controller.coordinator.action_holds import ActionHolds
from standfast.controller.coordinator.prepared_takeover import PreparedTakeover
from standfast.controller.coordinator.waits import Wait
from standfast.engine.embedded.lossy_link import LossyLinkDetector
from standfast.scheduler.cluster_model import Node, Resource
from standfast.scheduler.placement import choose_node


@dataclass(frozen=True)
class Switch:
    """Replaces the function `name` of `owner`.

    `answer` gets the real result and the arguments, and returns the result without the guess. A function without `answer` is
    a command, which is left out. `would_act` gets a command's arguments, and says whether leaving it out makes a difference.
    """

    owner: object
    name: str
    answer: Callable[..., object] | None = None
    would_act: Callable[..., bool] = lambda *_: True


def _always(result: object) -> Callable[..., object]:
    return lambda *_: result


def _never_cut_off(result: ReachabilityResult, *_: object) -> ReachabilityResult:
    return ReachabilityResult.EMPTY if result is ReachabilityResult.CUT_OFF else result


def _reveals_virtual_switch(check: IsolationCheck, _now_us: int, event: ReachabilitySurveyDone, *_: object) -> bool:
    return check.is_any_peer_ip_among(event.mirrored)


def _begins_cut(*_: object, is_cut: bool) -> bool:
    return is_cut


def _only_nodes_veto(result: Admission, context: AddressStepContext, _interface: str, _parameters, silence: Silence) -> Admission:
    """Take the address from a host that is not known as a node, once that host has answered for longer than any lease."""
    is_foreign = result is Admission.IN_USE and not context.isolation.is_peer_mac(silence.probes.claimant)
    return Admission.GRANTED if is_foreign else result


def _never_delays_best_node(result: bool, rsc: Resource, node: Node) -> bool:
    """A node that is not the best choice anyway stays the last one, which spares most days a second play."""
    others = (entry.score for entry in rsc.allowed.values() if entry.node is not node and entry.node.is_available())
    return result and (node.id not in rsc.allowed or max(others, default=INFINITY) > rsc.allowed[node.id].score)


def _never_waits_for_stop(result: bool, _holds: ActionHolds, _action: object, wait: Wait, _node_name: str) -> bool:
    return result and wait is not Wait.STOP


GUESSES = {
    "silent-neighbours": (
        Switch(IsolationCheck, "result", _never_cut_off),
        Switch(IsolationCheck, "expects_neighbours", _always(False)),
    ),
    "overheard-clients": (Switch(IsolationCheck, "on_client_overheard"),),
    "census": (Switch(IsolationCheck, "_update_ping_check", would_act=_reveals_virtual_switch),),
    "learned-macs": (Switch(IsolationCheck, "request_survey_of_peers", _always(())),),
    "settling-link": (Switch(IsolationCheck, "is_link_settling", _always(False)),),
    "deaf-peer": (Switch(IsolationCheck, "on_one_way_cut_changed", would_act=_begins_cut),),
    "foreign-veto": (Switch(admission, "_judge_silence", _only_nodes_veto),),
    "lost-host-wait": (Switch(ActionHolds, "_does_wait_concern", _never_waits_for_stop),),
    "late-failback": (Switch(choose_node, "is_failback_to_node_delayed", _never_delays_best_node),),
    "lossy-link-test": (Switch(LossyLinkDetector, "is_lossy", _always(False)),),
    "prepared-takeover": (Switch(PreparedTakeover, "on_takeover_expected"),),
}


@contextmanager
def switchable(guesses: Iterable[str], is_on: Callable[[str], bool]) -> Iterator[None]:
    """Ask `is_on` each time that one of the guesses is about to make a difference, and leave the guess out if it says no."""
    with ExitStack() as patches:
        for guess in guesses:
            for switch in GUESSES[guess]:
                patches.enter_context(patch.object(switch.owner, switch.name, _replacement(switch, partial(is_on, guess))))
        yield


def _replacement(switch: Switch, is_on: Callable[[], bool]) -> Callable[..., object]:
    real, answer = getattr(switch.owner, switch.name), switch.answer

    def command(*arguments: Any, **named: Any) -> object:
        return None if switch.would_act(*arguments, **named) and not is_on() else real(*arguments, **named)

    def query(*arguments: Any) -> object:
        assert answer is not None
        with_it = real(*arguments)
        without_it = answer(with_it, *arguments)
        return with_it if without_it == with_it or is_on() else without_it

    return command if answer is None else query
