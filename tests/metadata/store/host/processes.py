"""Members of a store as processes that can be killed.

    python -m tests.metadata.store.host.processes DIRECTORY ADDRESS [PEER ...]

opens a store, says `open`, and stays; or it says with which error that has ended.
"""

import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import structlog
import trio

from metadata.store.errors import StoreError
from metadata.store.host.opening import open_store
from raftlog import free_ports

OPEN = "open"
PATIENCE_S = 30.0


def log_elsewhere() -> None:
    """What is said is for the test alone."""
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))


async def main(*arguments: str) -> None:
    directory, address, *peers = arguments
    try:
        async with open_store(directory, address, peers):
            print(OPEN, flush=True)
            await trio.sleep_forever()
    except StoreError as error:
        print(type(error).__name__, flush=True)


class Members:
    """By number, from 1. Their addresses are in the order of the numbers."""

    def __init__(self, base: Path, addresses: Sequence[str]) -> None:
        self._base = base
        self.addresses = addresses
        self._running: dict[int, trio.Process] = {}

    def directory(self, number: int) -> Path:
        return self._base / str(number)

    async def start(self, number: int, peers: Sequence[str] | None = None) -> None:
        """`peers` are by default all. One that has ended may be started again."""
        if number in self._running:
            await self.kill(number)
        command = [sys.executable, "-m", __name__, str(self.directory(number))]
        command += [self.addresses[number - 1], *(self.addresses if peers is None else peers)]
        with (self._base / f"{number}.log").open("ab") as log:
            self._running[number] = await trio.lowlevel.open_process(
                command, stdout=subprocess.PIPE, stderr=log
            )

    async def said(self, number: int) -> str:
        """`open`, or the name of an error."""
        process = self._running[number]
        assert process.stdout is not None
        line = b""
        with trio.fail_after(PATIENCE_S):
            while not line.endswith(b"\n"):
                more = await process.stdout.receive_some(1)
                assert more, f"member {number} has ended; see its log"
                line += more
        return line.decode().strip()

    def pause(self, number: int) -> None:
        self._running[number].send_signal(signal.SIGSTOP)

    async def kill(self, number: int) -> None:
        process = self._running.pop(number)
        process.send_signal(signal.SIGKILL)
        await process.wait()
        assert process.stdout is not None
        await process.stdout.aclose()

    async def kill_all(self) -> None:
        with trio.CancelScope(shield=True):
            for number in list(self._running):
                await self.kill(number)


@asynccontextmanager
async def members(base: Path, count: int) -> AsyncIterator[Members]:
    """Killed at the end."""
    found = Members(base, [f"127.0.0.1:{port}" for port in sorted(free_ports.pick(count))])
    try:
        yield found
    finally:
        await found.kill_all()


if __name__ == "__main__":
    log_elsewhere()
    trio.run(main, *sys.argv[1:])
