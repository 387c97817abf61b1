"""The guesses, each as the answers that the product would give without it. The product itself has no such switches."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

from standfast.agents.ip import admission
from standfast.agents.ip.address_inputs import AddressStepContext
from standfast.agents.ip.admission import Admission, Silence
from standfast.agents.ip.isolation_check import IsolationCheck, ReachabilityResult
from standfast.controller.coordinator.lost_host_start_delay import StartDelayAfterHostLoss
from standfast.controller.coordinator.prepared_takeover import PreparedTakeover
from standfast.controller.rejoin import rejoining
from standfast.engine.embedded.failure_detector import HoldDownPeriod


@dataclass(frozen=True)
class Switch:
    """Replaces the function `name` of `owner`.

    `answer` gets the real result and the arguments, and returns the result without the guess. A function without `answer` is
    a command, which acts whenever it is called. If the real function changes any state, `is_called` must be False.
    """

    owner: object
    name: str
    answer: Callable[..., object] | None = None
    is_called: bool = True


def _always(result: object) -> Callable[..., object]:
    return lambda *_: result


def _never_cut_off(result: ReachabilityResult, *_: object) -> ReachabilityResult:
    return ReachabilityResult.EMPTY if result is ReachabilityResult.CUT_OFF else result


def _only_nodes_veto(result: Admission, context: AddressStepContext, _interface: str, _parameters, silence: Silence) -> Admission:
    """Take the address from a host that is not known as a node, once that host has answered for longer than any lease."""
    is_foreign = result is Admission.IN_USE and not context.isolation.is_peer_mac(silence.probes.claimant)
    return Admission.GRANTED if is_foreign else result


GUESSES = {
    "silent-neighbours": (
        Switch(IsolationCheck, "result", _never_cut_off),
        Switch(IsolationCheck, "expects_neighbours", _always(False)),
    ),
    "overheard-clients": (Switch(IsolationCheck, "on_client_overheard"),),
    "census": (Switch(IsolationCheck, "_update_ping_check", _always(None), is_called=False),),
    "learned-macs": (Switch(IsolationCheck, "request_survey_of_peers", _always(()), is_called=False),),
    "foreign-veto": (Switch(admission, "_judge_silence", _only_nodes_veto),),
    "lost-host-wait": (Switch(StartDelayAfterHostLoss, "_may_lost_host_be_stopping", _always(False)),),
    "late-failback": (Switch(rejoining, "failback_delay_s", _always(0)),),
    "hold-down": (Switch(HoldDownPeriod, "is_over", _always(True), is_called=False),),
    "prepared-takeover": (Switch(PreparedTakeover, "on_takeover_expected"),),
}


@contextmanager
def without(guess: str) -> Iterator[None]:
    """Switch a guess off."""
    with ExitStack() as patches:
        for switch in GUESSES[guess]:
            patches.enter_context(patch.object(switch.owner, switch.name, _switched_off(switch)))
        yield


@contextmanager
def noting_guesses() -> Iterator[set[str]]:
    """Leave all guesses on, and collect the names of those that act. Without any other guess, the day would be the same."""
    acted: set[str] = set()
    with ExitStack() as patches:
        for guess, switches in GUESSES.items():
            for switch in switches:
                patches.enter_context(patch.object(switch.owner, switch.name, _noted(switch, guess, acted)))
        yield acted


def _switched_off(switch: Switch) -> Callable[..., object]:
    real, answer = getattr(switch.owner, switch.name), switch.answer
    if answer is None:
        return _always(None)
    return lambda *arguments: answer(real(*arguments) if switch.is_called else None, *arguments)


def _noted(switch: Switch, guess: str, acted: set[str]) -> Callable[..., object]:
    real = getattr(switch.owner, switch.name)

    def call(*arguments: Any) -> object:
        result = real(*arguments)
        if switch.answer is None or switch.answer(result, *arguments) != result:
            acted.add(guess)
        return result

    return call
