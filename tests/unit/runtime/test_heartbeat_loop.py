"""Tests that the direct readers and the direct timer of the engine's event loop behave like those of asyncio."""

from __future__ import annotations

import asyncio
import socket
import threading
import time

import pytest

from standfast.runtime.engine.heartbeat_loop import HeartbeatLoop

LIMIT_S = 20
LATER_S = 3600


@pytest.fixture
def loop():
    made = HeartbeatLoop()
    yield made
    made.close()


@pytest.fixture
def readable():
    """Return a descriptor that stays readable."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(b"x")
        yield ours.fileno()


def run_until(loop, done):
    """Run the loop until `done` is set. Fail if the loop does not wake up before the time limit."""
    begun_s = time.monotonic()
    loop.run_until_complete(asyncio.wait_for(done.wait(), LIMIT_S))
    assert time.monotonic() - begun_s < LIMIT_S


def test_new_timer_replaces_the_previous_one_and_fires_once_when_due(loop):
    fired, done = [], asyncio.Event()
    due_s = time.monotonic() + 0.01
    loop.direct.set_timer(0, lambda: fired.append(0))
    loop.direct.set_timer(due_s, lambda: (fired.append(time.monotonic()), loop.call_later(0.01, done.set)))
    run_until(loop, done)
    assert len(fired) == 1
    assert fired[0] >= due_s


@pytest.mark.parametrize("is_direct", [True, False])
def test_waiting_datagram_is_read_before_a_timer_that_is_due(loop, readable, is_direct):
    """After a stall, a heartbeat waiting in the socket must be handled before the peer's timeout."""
    order, done = [], asyncio.Event()
    (loop.direct if is_direct else loop).add_reader(readable, lambda: order.append("read"))
    loop.direct.set_timer(0, lambda: (order.append("timer"), done.set()))
    run_until(loop, done)
    assert order[:2] == ["read", "timer"]


def test_due_timer_does_not_fire_if_a_socket_callback_postpones_it_first(loop, readable):
    fired = []
    loop.direct.set_timer(0, lambda: fired.append(0))
    loop.add_reader(readable, loop.direct.set_timer, time.monotonic() + LATER_S, lambda: fired.append(1))
    loop.run_until_complete(asyncio.sleep(0.005))
    assert fired == []


def test_flood_of_datagrams_starves_neither_the_loops_timers_nor_other_threads(loop, readable):
    done = asyncio.Event()
    loop.direct.add_reader(readable, lambda: None)
    loop.call_later(0.002, threading.Timer(0.002, loop.call_soon_threadsafe, [done.set]).start)
    run_until(loop, done)


def test_busy_event_loop_starves_neither_the_heartbeat_socket_nor_the_heartbeat_timer(loop, readable):
    done = asyncio.Event()

    def stay_busy():
        loop.call_soon(stay_busy)

    stay_busy()
    loop.direct.add_reader(readable, lambda: loop.direct.set_timer(0, done.set))
    run_until(loop, done)


def test_exception_in_a_heartbeat_socket_callback_is_reported_and_the_loop_continues(loop, readable):
    reported, done = [], asyncio.Event()
    loop.set_exception_handler(lambda _, context: reported.append(type(context["exception"])))

    def fail():
        loop.direct.remove_reader(readable)
        loop.direct.set_timer(time.monotonic() + 0.002, done.set)
        raise ValueError

    loop.direct.add_reader(readable, fail)
    run_until(loop, done)
    assert reported == [ValueError]
