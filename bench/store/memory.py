"""Memory and pauses of members of a store that is nine tenths full.

    make bench PARTS=store-memory QUOTA_MIB=1024 VALUE_BYTES="100 1000000"

One member fills the store, two join, all keys are rewritten while snapshots are taken, and one
member restarts after it has missed so much that it needs a snapshot. Each reports its peak memory,
and the longest turn of its loop since it began to open the store: by the clock, without the time in
which it waited for a core, and in processor time. The bounds are 1.3 x the quota + 60 MiB, and 50
ms.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from operator import sub
from pathlib import Path
from random import Random
from typing import Any

import trio

import metadata
from bench.store.meta import Members
from bench.table import say
from metadata.store.host.member import LocalStore
from metadata.store.host.opening import open_store
from metadata.store.state.packing import ROW_BYTES
from raftlog import free_ports, launcher

MIB = 2**20
FULL = 0.9
KEY = "/registry/objects/{:012}"
TXN_BYTES = 200_000
WRITERS = 4
PATIENCE_S = 600.0
PAUSES = "pause_ms", "with_a_core_ms", "processor_ms"


class Turns(trio.abc.Instrument):
    """The longest time between two looks at the sockets."""

    def __init__(self) -> None:
        self.longest_ns = [0, 0, 0]
        self._schedule = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        self._began = self._now()

    def _now(self) -> tuple[int, int, int]:
        queued_ns, now_ns = int(os.pread(self._schedule, 100, 0).split()[1]), time.monotonic_ns()
        return now_ns, now_ns - queued_ns, time.thread_time_ns()

    def after_io_wait(self, timeout: float) -> None:
        self._began = self._now()

    def before_io_wait(self, timeout: float) -> None:
        took = map(sub, self._now(), self._began, strict=False)
        self.longest_ns = list(map(max, self.longest_ns, took, strict=False))


class Measured:
    """What the process of a member can be asked."""

    def __init__(self, store: LocalStore, turns: Turns) -> None:
        self._store = store
        self._turns = turns

    async def write(self, value_bytes: int, share: float) -> dict[str, float]:
        """Write this share of the keys that fill nine tenths, in an order that jumps around."""
        each = len(KEY.format(0)) + value_bytes + ROW_BYTES
        count = int(self._store.member.limits.quota_bytes * FULL / each)
        at_once = max(1, min(100, TXN_BYTES // each))
        firsts, value = (
            iter(range(0, int(count * share), at_once)),
            Random(1).randbytes(value_bytes),
        )

        async def write() -> None:
            for first in firsts:
                numbers = {n * 1_000_003 % count for n in range(first, min(first + at_once, count))}
                await self._store.txn([], [metadata.put(KEY.format(n), value) for n in numbers])

        async with trio.open_nursery() as nursery:
            for _ in range(WRITERS):
                nursery.start_soon(write)
        return {}

    async def add(self, address: str) -> dict[str, float]:
        await self._store.add_member(address)
        return {}

    async def report(self) -> dict[str, float]:
        """Once it has all writes, and votes."""
        await self._store.count(prefix="none")
        while not all(member.votes for member in await self._store.members()):  # noqa: ASYNC110
            await trio.sleep(0.1)
        status, turns = await self._store.status(), self._turns
        lines = (await trio.Path("/proc/self/status").read_text()).splitlines()
        (peak_kib,) = (int(line.split()[1]) for line in lines if line.startswith("VmHWM"))
        found = {
            "full": status.bytes_used / status.quota_bytes,
            "peak_mib": peak_kib / 1024,
            **{name: ns / 1e6 for name, ns in zip(PAUSES, turns.longest_ns, strict=True)},
            "term": self._store.member.replica.state.term,
        }
        turns.longest_ns = [0, 0, 0]
        return found


async def serve(*arguments: str) -> None:
    """Answer lines of JSON, as `bench.store.member` does."""
    quota_bytes, directory, address, *peers = arguments
    turns, limits = Turns(), metadata.StoreLimits(quota_bytes=int(quota_bytes))
    trio.lowlevel.add_instrument(turns)
    async with open_store(directory, address, peers, limits=limits, timeout=PATIENCE_S) as store:
        measured = Measured(store, turns)
        async for line in trio.lowlevel.FdStream(os.dup(0)):
            name, *asked = json.loads(line)
            print(json.dumps(await getattr(measured, name)(*asked)), flush=True)


@contextmanager
def _member(directory: Path, quota_mib: int, address: str, *peers: str) -> Iterator[Members]:
    own = str(quota_mib * MIB), str(directory / address.rpartition(":")[2]), address
    command = launcher.command("bench.store.memory", *own, *peers)
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes) as process:
        try:
            yield Members([process])
        finally:
            process.kill()


def measure(directory: Path, quota_mib: int, value_bytes: int) -> Iterator[tuple[str, Any]]:
    """The report of a member after each stage."""
    first, second, third = (f"127.0.0.1:{port}" for port in free_ports.pick(3))
    with ExitStack() as stack, ExitStack() as restarted:
        leader = stack.enter_context(_member(directory, quota_mib, first))
        leader.ask("write", value_bytes, 1)
        yield "fills", leader.ask("report")
        joined = []
        for address, owner in ((second, stack), (third, restarted)):
            leader.ask("add", address)
            joined.append(owner.enter_context(_member(directory, quota_mib, address, first)))
            yield "joins", joined[-1].ask("report")
        yield "sends", leader.ask("report")
        leader.ask("write", value_bytes, 0.5)
        yield "follows", joined[1].ask("report")
        restarted.close()
        leader.ask("write", value_bytes, 0.7)
        again = stack.enter_context(_member(directory, quota_mib, third, first))
        yield "restarts, and catches up", again.ask("report")
        yield "has led", leader.ask("report")


def bench_store_memory() -> None:
    """For each size of values."""
    quota_mib = int(os.environ.get("QUOTA_MIB") or 128)
    for value_bytes in map(int, (os.environ.get("VALUE_BYTES") or "100 10000 1000000").split()):
        say(f"values of {value_bytes:,} B", quota_mib=quota_mib, bound_mib=1.3 * quota_mib + 60)
        with tempfile.TemporaryDirectory(prefix="quorate-bench-memory-") as name:
            first_term = None
            for stage, report in measure(Path(name), quota_mib, value_bytes):
                term = report.pop("term")
                first_term = first_term or term
                say(f"  {stage}", **report, elections=term - first_term)


if __name__ == "__main__":
    import structlog

    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    trio.run(serve, *sys.argv[1:])
