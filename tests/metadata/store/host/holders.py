"""Processes that want the same lock, and keep it until they are stopped.

    python -m tests.metadata.store.host.holders trio|threads NUMBER ADDRESS [ADDRESS ...]

says each use of the lock, and which token it has lost. All of them write into one pipe.
"""

import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager

import trio

import metadata.blocking
from metadata.store.errors import StoreError
from metadata.store.host.client import connect
from tests.metadata.store.host.processes import PATIENCE_S, log_elsewhere
from tests.metadata.store.host.programs import LOCK, TTL_S, USE_S
from tests.metadata.store.judging import Used

KINDS = ("trio", "threads")
LOST = 0.0
"""Said instead of a time."""


def say(at: float, number: str, token: int) -> None:
    # One write: pieces of several processes could mix.
    print(f"{at} {number} {token}\n", end="", flush=True)


async def on_trio(number: str, addresses: Sequence[str]) -> None:
    async with connect(*addresses) as store:
        while True:
            token = 0
            try:
                async with store.lock(LOCK, ttl=TTL_S) as held:
                    token = held.token
                    while True:
                        at = time.monotonic()  # before it looks: it may be stopped after that
                        if held.lease.proven_s:
                            say(at, number, token)
                        await trio.sleep(USE_S)
            except StoreError:
                say(LOST, number, token)


def in_threads(number: str, addresses: Sequence[str]) -> None:
    with metadata.blocking.connect(*addresses) as store:
        while True:
            token = 0
            try:
                with store.lock(LOCK, ttl=TTL_S) as held:
                    token = held.token
                    while True:
                        at = time.monotonic()
                        held.check()
                        say(at, number, token)
                        time.sleep(USE_S)
            except StoreError:
                say(LOST, number, token)


class Holders:
    """By number, from 1."""

    def __init__(self, said: trio.lowlevel.FdStream) -> None:
        self.running: dict[int, trio.Process] = {}
        self.lost: set[Used] = set()
        self._used: list[tuple[float, Used]] = []
        self._said = said
        self._rest = b""

    @property
    def used(self) -> list[Used]:
        """In the order in which it happened."""
        return [used for _, used in sorted(self._used)]

    async def until(self, condition: Callable[[], bool]) -> None:
        """Listen to them until it holds."""
        with trio.fail_after(PATIENCE_S):
            while not condition():
                *lines, self._rest = (self._rest + await self._said.receive_some()).split(b"\n")
                for at, number, token in map(bytes.split, lines):
                    used = Used(int(number), int(token))
                    if float(at) == LOST:
                        self.lost.add(used)
                    else:
                        self._used.append((float(at), used))

    async def stop_one(self) -> int:
        """Whoever has the lock, until another one has it; then the first has to find out."""
        known = len(self._used)
        await self.until(lambda: len(self._used) > known)
        stopped = self.used[-1]
        self.running[stopped.holder].send_signal(signal.SIGSTOP)
        await self.until(lambda: self.used[-1].holder != stopped.holder)
        self.running[stopped.holder].send_signal(signal.SIGCONT)
        await self.until(lambda: stopped in self.lost)
        return stopped.holder


@asynccontextmanager
async def holders(addresses: Sequence[str], count: int) -> AsyncIterator[Holders]:
    """Killed at the end."""
    read, write = os.pipe()
    async with trio.lowlevel.FdStream(read) as said:
        found = Holders(said)
        try:
            for number in range(1, count + 1):
                command = [sys.executable, "-m", __name__, KINDS[number % len(KINDS)], str(number)]
                found.running[number] = await trio.lowlevel.open_process(
                    [*command, *addresses], stdout=write
                )
            yield found
        finally:
            os.close(write)
            with trio.CancelScope(shield=True):
                for process in found.running.values():
                    process.kill()
                    await process.wait()


if __name__ == "__main__":
    log_elsewhere()
    kind, me, *members = sys.argv[1:]
    if kind == "trio":
        trio.run(on_trio, me, members)
    else:
        in_threads(me, members)
