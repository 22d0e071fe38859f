"""TrioReactor: what a callback raises ends the reactor, and is no other task's affair."""

import socket
from collections.abc import Callable

import pytest
import trio
import trio.testing

from raftlog import system
from raftlog.host import TrioReactor, poller
from raftlog.time_slices import call_after_sockets


@pytest.fixture(autouse=True, params=["alarm", "time-outs"])
def way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "time-outs":
        monkeypatch.setattr(system, "open_alarm", lambda: None)


class Unforeseen(Exception):
    """Raised by the callbacks here."""


def fail(error: BaseException | None = None) -> None:
    raise Unforeseen


PLACES: dict[str, Callable[[TrioReactor], object]] = {
    "call_soon": lambda reactor: reactor.call_soon(fail),
    "call_at": lambda reactor: reactor.call_at(reactor.now_us(), fail),
    "offload": lambda reactor: reactor.offload(lambda: None, fail),
    "background": lambda reactor: reactor.offload(lambda: None, fail, background=True),
}


@pytest.mark.parametrize("place", PLACES)
async def test_a_callback_that_raises_ends_the_reactor(place: str) -> None:
    reactor = TrioReactor()
    with trio.fail_after(10), pytest.RaisesGroup(Unforeseen, flatten_subgroups=True):
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            PLACES[place](reactor)


async def test_a_task_that_ends_the_pass_does_not_see_what_a_callback_raises() -> None:
    reactor = TrioReactor()
    ran: list[str] = []
    with trio.fail_after(10), pytest.RaisesGroup(Unforeseen, flatten_subgroups=True):
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            reactor.call_soon(fail)
            reactor.call_soon(lambda: ran.append("behind it"))
            try:
                reactor.finish_pass()
            except Exception:
                ran.append("swallowed here")
            reactor.call_soon(lambda: ran.append("later"))
            reactor.finish_pass()
            await trio.sleep_forever()
    assert ran == []


async def test_what_input_puts_off_runs_before_the_next_task() -> None:
    reactor = TrioReactor()
    done: list[str] = []

    def handle(view: memoryview) -> int:
        reactor.call_soon(lambda: done.append("put off"))
        done.append("handled")
        if not view:
            raise Unforeseen
        return len(view)

    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        assert reactor.run_pass(handle, memoryview(b"abc")) == 3
        assert done == ["handled", "put off"]
        with pytest.raises(Unforeseen):
            reactor.run_pass(handle, memoryview(b""))
        assert done == ["handled", "put off"] * 2
        reactor.call_soon(nursery.cancel_scope.cancel)
        await trio.sleep_forever()


async def test_timers_run_in_order_and_never_early() -> None:
    reactor, done = TrioReactor(), trio.Event()
    ran: list[int] = []

    def add(after_us: int) -> None:
        when_us = began_us + after_us
        reactor.call_at(
            when_us, lambda: ran.append(after_us if reactor.now_us() >= when_us else -1)
        )

    def add_all() -> None:
        for after_us in (2**70, 3_000, 20_000, 2_500, 0):
            add(after_us)
        reactor.call_at(began_us + 1_000, fail).cancel()
        reactor.call_at(began_us + 20_000, lambda: reactor.call_soon(done.set))

    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            began_us = reactor.now_us()
            add_all()  # before it runs
            await nursery.start(reactor.run)
            await done.wait()
            began_us, done = reactor.now_us(), trio.Event()
            add_all()  # while it waits for a far one
            await done.wait()
            nursery.cancel_scope.cancel()
    assert ran == [0, 2_500, 3_000, 20_000] * 2


async def test_a_timer_that_is_always_due_lets_tasks_and_other_input_run() -> None:
    reactor, done = TrioReactor(), trio.Event()

    def again() -> None:
        reactor.call_at(reactor.now_us(), again)

    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            again()
            await trio.sleep(0.01)
            reactor.offload(lambda: None, lambda error: done.set())
            await done.wait()
            nursery.cancel_scope.cancel()


async def most_steps_between_reads(go_on) -> int:
    """Run work of 40 steps, each of which sends a byte to a socket that the loop serves."""
    reactor, done = TrioReactor(), trio.Event()
    steps_left, reads = 40, []

    def step() -> None:
        nonlocal steps_left
        steps_left -= 1
        began_us = reactor.now_us()
        sending.send(b"x")
        while reactor.now_us() == began_us:
            pass  # Otherwise the next step would be due together with this one.
        if steps_left:
            go_on(reactor, step)

    def read() -> bool:
        reads.append(len(receiving.recv(100)))
        if sum(reads) == 40:
            done.set()
        return True

    sending, receiving = socket.socketpair()
    with sending, receiving, trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            nursery.start_soon(poller.current().serve, receiving.fileno(), read)
            await trio.testing.wait_all_tasks_blocked()
            go_on(reactor, step)
            await done.wait()
            nursery.cancel_scope.cancel()
    return max(reads)


@pytest.mark.parametrize("priority_interval_s", [0, 60], ids=["long steps", "short steps"])
async def test_input_waits_for_two_more_steps_unless_work_goes_on_with_call_soon(
    priority_interval_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(poller, "PRIORITY_INTERVAL_S", priority_interval_s)
    assert await most_steps_between_reads(call_after_sockets) <= 3
    assert await most_steps_between_reads(TrioReactor.call_soon) > 3
