"""Interrupts a program with a busy member, and then opens its directory again.

    python -m tests.metadata.store.host.interrupted lines|signals FIRST_SEED COUNT [WAY]...

`lines` raises an exception at a seeded line of quorate, and in a third of the trials a second one
soon after. `signals` sends a real signal at a seeded time. Each trial prints a line of JSON. The
programs are forked from this process, which has imported everything and has no threads.
"""

import asyncio
import json
import logging
import mmap
import os
import select
import signal
import sys
import tempfile
import threading
import traceback
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

import trio

import metadata
from metadata import aio, blocking
from metadata.syncobj import SyncObj, SyncObjConf, SyncObjException, replicated
from raftlog import Timing, free_ports
from raftlog.errors import NotLeader, OutcomeUnknown
from raftlog.host import RaftHost, format_quorum
from tests.kits.raftlog.signals import LineInterrupter, TimeLimit

LIMITS = metadata.StoreLimits(quota_bytes=8 * 1024 * 1024)  # for small files
WRITES_BEFORE = 5
WRITES_AFTER = 200
"""A program that makes so many writes after the exception has not got it."""
PATIENCE_S = 30.0


KINDS = (KeyboardInterrupt, SystemExit, MemoryError, TimeLimit, TimeoutError)


class RanOn(Exception):
    pass


class Trial:
    """What a program and its observer share."""

    def __init__(self, folder, seed):
        self.random = Random(seed)
        self.kind = KINDS[seed % len(KINDS)]
        self.directory = Path(folder, "member")
        self.ports = free_ports.pick(3)
        self.address = f"127.0.0.1:{self.ports[0]}"
        self._shared = memoryview(mmap.mmap(-1, 8)).cast("q")
        self.is_interrupted = False
        """The program must not look for `places` instead: `Path.exists` swallows every OSError,
        and so the TimeoutError of a signal handler."""
        self.on_busy = lambda: None
        self.places = Path(folder, "places")
        """Where the exceptions were raised. It is a file, because the program may hang."""
        self._ends_at = None

    @property
    def acknowledged(self):
        return self._shared[0]

    def acknowledge(self, number):
        self._shared[0] = number
        if number == WRITES_BEFORE:
            self.on_busy()
        if self._ends_at is None and self.is_interrupted:
            self._ends_at = number + WRITES_AFTER
        if number == self._ends_at:
            raise RanOn

    def numbers(self):
        return range(1, 1_000_000)

    def exception_at(self, frame):
        self.is_interrupted = True
        with self.places.open("a") as places:
            print(f"{frame.f_code.co_filename}:{frame.f_lineno}", file=places)
        return self.kind("injected")


# --- the ways of embedding: each writes until it is interrupted, and has a reader


async def on_trio(trial):
    async with metadata.open(trial.directory, trial.address, limits=LIMITS) as store:
        for number in trial.numbers():
            await store.put("count", str(number))
            trial.acknowledge(number)
            await store.get("count")


async def on_asyncio(trial):
    async with aio.open(trial.directory, trial.address, limits=LIMITS) as store:
        for number in trial.numbers():
            await store.put("count", str(number))
            trial.acknowledge(number)


def in_threads(trial):
    with blocking.open(trial.directory, trial.address, limits=LIMITS) as store:
        for number in trial.numbers():
            store.put("count", str(number))
            trial.acknowledge(number)


def read_store(trial):
    with blocking.open(trial.directory, trial.address, limits=LIMITS) as store:
        return int(store.get("count").value)


class Twins(SyncObj):
    def __init__(self, trial, **settings):
        conf = SyncObjConf(directory=str(trial.directory), maxBindRetries=1, **settings)
        super().__init__(trial.address, [], conf)
        self.first = 0
        self.second = 0

    @replicated
    def count(self):
        self.first += 1
        sorted(range(100), key=str)
        self.second += 1
        return self.second


def with_syncobj(trial):
    program = Twins(trial)
    try:
        for _ in trial.numbers():
            trial.acknowledge(program.count(sync=True, timeout=PATIENCE_S / 2))
    finally:
        program.destroy_synchronous()


def with_ticks(trial):
    program = Twins(trial, autoTick=False)
    try:
        for _ in trial.numbers():
            answers = []
            program.count(callback=lambda *answer, answers=answers: answers.append(answer))
            while not answers:
                program.doTick(0.02)
            result, reason = answers[0]
            if reason:
                raise SyncObjException(reason)
            trial.acknowledge(result)
    finally:
        program.destroy()


def read_twins(trial):
    program = Twins(trial)
    count = program.count(sync=True, timeout=PATIENCE_S / 2)
    assert program.first == program.second
    return count - 1


class Latest:
    number = 0

    def apply(self, command, position):
        self.number = int(command)

    def snapshot(self):
        return b"%d" % self.number

    def restore(self, snapshot):
        self.number = int(snapshot)


async def with_leader(trial, nodes, use):
    """Run the hosts in one loop, with frequent snapshots and WAL segments."""
    ports = enumerate(trial.ports[:nodes], 1)
    format_quorum(trial.directory, "test", {node: ("127.0.0.1", port) for node, port in ports})
    timing = Timing(
        eager_commit=True, heartbeat_us=20_000, election_min_us=100_000, election_max_us=200_000
    )
    groups = {}
    async with trio.open_nursery() as nursery:
        for node in range(1, nodes + 1):
            host = RaftHost(trial.directory / str(node), wal_part_bytes=64 * 1024, timing=timing)
            groups[node] = host.add(1, Latest(), snapshot_entries=4)
            await nursery.start(host.run)
        while True:
            leader = groups[(await groups[1].leader()).node]
            with suppress(NotLeader, OutcomeUnknown):
                result = await use(leader)
                break
            await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
    return result


def with_raftlog(nodes, trial):
    async def write(leader):
        for number in trial.numbers()[trial.acknowledged :]:
            await leader.propose(b"%d" % number + b" " * 9000)
            trial.acknowledge(number)

    trio.run(with_leader, trial, nodes, write)


def read_raftlog(nodes, trial):
    async def read(leader):
        await leader.read()
        return leader.replica.machine.number

    return trio.run(with_leader, trial, nodes, read)


WAYS = {
    "trio": (partial(trio.run, on_trio), read_store),
    "asyncio": (lambda trial: asyncio.run(on_asyncio(trial)), read_store),
    "blocking": (in_threads, read_store),
    "syncobj": (with_syncobj, read_twins),
    "dotick": (with_ticks, read_twins),
    "raftlog": (partial(with_raftlog, 1), partial(read_raftlog, 1)),
    "raftlog3": (partial(with_raftlog, 3), partial(read_raftlog, 3)),
}


# --- the interruptions


def at_a_line(trial, way):
    """Return whether the exception will be raised in the main thread, as a signal's is."""
    has_thread = way in ("asyncio", "blocking", "syncobj", "dotick")
    in_member = has_thread and trial.kind is MemoryError
    lines = [trial.random.randrange(300 if has_thread and not in_member else 12_000)]
    if trial.random.random() < 1 / 3 and not in_member:
        lines.append(int(trial.random.choice([5, 50, 500]) * trial.random.random()))
    interrupter = LineInterrupter(lines, trial.exception_at)
    trial.on_busy = partial(setattr, interrupter, "is_armed", True)

    def trace_member(frame, event, argument):
        is_storage = threading.current_thread().name.startswith(("storage", "reader", "Trio"))
        sys.settrace(None if is_storage else interrupter.trace)

    if in_member:
        threading.settrace(trace_member)
    else:
        sys.settrace(interrupter.trace)
    return not in_member


def by_a_signal(trial, way):
    def handle(number, frame):
        raise trial.exception_at(frame)

    def interrupt(number, frame):
        trial.is_interrupted = True
        os.kill(os.getpid(), signal.SIGINT)

    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGALRM, interrupt if trial.kind is KeyboardInterrupt else handle)
    delay_s = trial.random.uniform(0.001, 0.03)
    trial.on_busy = partial(signal.setitimer, signal.ITIMER_REAL, delay_s)
    return True


def leaves(error):
    if isinstance(error, BaseExceptionGroup):
        return [leaf for member in error.exceptions for leaf in leaves(member)]
    return [error]


def run_program(trial, way, interrupt):
    in_main_thread = interrupt(trial, way)
    try:
        WAYS[way][0](trial)
    except BaseException as error:
        sys.setprofile(None)
        sys.settrace(None)
        # Only the raftlog programs have a nursery, which makes groups.
        errors = leaves(error) if way.startswith("raftlog") else [error]
        names = {"own" if type(each) is trial.kind else type(each).__name__ for each in errors}
        return {
            "ending": "+".join(sorted(names)),
            "in_main_thread": in_main_thread,
            "detail": "" if names == {"own"} else traceback.format_exc()[-6000:],
        }
    raise AssertionError("the program writes for ever")


def in_child(work):
    """Return what `work` returns in a forked process, which then ends without any cleanup."""
    reading, writing = os.pipe()
    child = os.fork()
    if not child:
        try:
            try:
                result = work()
            except BaseException:
                result = {"ending": "failed", "detail": traceback.format_exc()[-6000:]}
            os.write(writing, json.dumps(result).encode())
        finally:
            os._exit(0)
    os.close(writing)
    has_ended = select.select([reading], [], [], PATIENCE_S)[0]
    data = os.read(reading, 65536) if has_ended else b""
    os.kill(child, signal.SIGKILL)
    os.waitpid(child, 0)
    os.close(reading)
    return json.loads(data) if data else {"ending": "hung"}


def run_trial(interrupt, way, seed):
    with tempfile.TemporaryDirectory() as folder:
        trial = Trial(folder, seed)
        if interrupt is by_a_signal and trial.kind is MemoryError:  # No signal raises that.
            trial.kind = KeyboardInterrupt
        outcome = in_child(partial(run_program, trial, way, interrupt))
        stored = in_child(partial(WAYS[way][1], trial))
        outcome["kind"] = trial.kind.__name__
        outcome["places"] = trial.places.read_text().split() if trial.places.exists() else []
    is_whole = isinstance(stored, int) and stored >= trial.acknowledged >= WRITES_BEFORE
    return {"way": way, "seed": seed, "is_whole": is_whole, "stored": stored, **outcome}


def main(how, first, count, *ways):
    logging.getLogger("quorate").addHandler(logging.NullHandler())
    interrupt = {"lines": at_a_line, "signals": by_a_signal}[how]
    for way in ways or WAYS:
        for seed in range(int(first), int(first) + int(count)):
            print(json.dumps(run_trial(interrupt, way, seed)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
