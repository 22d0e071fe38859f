"""Runs log compactions in child processes, because threads would delay the event loop."""

import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import trio

from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
)
from partitions.broker.storage.compaction.memory import NO_MEMORY
from partitions.broker.storage.compaction.messages import (
    MESSAGE_BYTES_MAX,
    decode_result,
    encode_job,
)
from partitions.broker.storage.compaction.process import NO_FSYNC
from raftlog import launcher
from raftlog.boundary import Boundary
from raftlog.errors import PeerFault
from raftlog.framing import FrameSplitter
from raftlog.host.faults import plain_boundary
from raftlog.host.threads import in_thread
from raftlog.seams import Reactor

_READ_BYTES = 64 * 1024
START_S = 600
SLOWEST_BYTES_PER_SECOND = 100_000
"""A compaction that takes longer than its data would at this rate, plus START_S seconds, counts as
hung, and its process is killed."""


class CompactionProcesses:
    """Runs log compaction jobs in child processes. It implements
    `partitions.broker.replicas.compaction.Compactor`.

    A process is started for the first job and reused. More are started only for concurrent jobs.
    They do not call `setsid`: the kernel first divides the CPU between Unix sessions, so their low
    priority only takes effect within the broker's session.
    """

    def __init__(self, reactor: Reactor, directory: str, *, sync: bool = True) -> None:
        """`directory` is the broker's data directory. `sync` tells whether the child processes that
        compact logs fsync the files they write."""
        self.boundary: Boundary = plain_boundary()
        """Unexpected exceptions are reported to this handler. It starts as a default one, and is
        replaced with the broker's own once the broker has been created."""
        self._reactor = reactor
        self._arguments = [directory] if sync else [directory, NO_FSYNC]
        self._idle: list[trio.Process] = []
        self._nursery: trio.Nursery

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Supervise the compaction processes until cancelled, which kills them."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.sleep_forever()

    def start(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        """Start a compaction in a child process, and call `done` on the event loop with its
        outcome."""
        self._nursery.start_soon(self._serve, job, done)

    async def _serve(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        try:
            # a hundred thousand aborted transactions take half a second
            message = await in_thread(partial(encode_job, job))
            process = self._idle.pop() if self._idle else await self._open()
            result = await _ask(process, message, _limit_s(job))
        except (OSError, ValueError) as error:
            result = CompactionFailure(f"the compaction process cannot be used: {error}", False)
        except Exception as error:
            self.boundary.contain("duty compaction", error)
            result = CompactionFailure(f"an unexpected {type(error).__name__}", False)
        else:
            if process.returncode is None:
                self._idle.append(process)
        self._reactor.call_soon(partial(done, result))

    async def _open(self) -> trio.Process:
        module = "partitions.broker.storage.compaction.process"
        start = partial(
            trio.run_process,
            launcher.command(module, *self._arguments),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            check=False,
            deliver_cancel=_kill,
        )
        process: trio.Process = await self._nursery.start(start)
        return process


async def _kill(process: trio.Process) -> None:
    process.kill()


def _limit_s(job: CompactionJob) -> float:
    """Return the timeout of a log compaction job in seconds.

    If the keys do not all fit into the job's in-memory key map, it reads and writes all its
    segments several times. The timeout allows for that.
    """
    size = sum(source.size for source in job.sources)
    rounds = 1 + size // job.key_map_bytes
    passes = 2 * rounds + job.reads_markers
    return START_S + size * passes / min(SLOWEST_BYTES_PER_SECOND, job.bytes_per_second)


async def _ask(
    process: trio.Process, message: bytes, limit_s: float
) -> CompactionResult | CompactionFailure:
    """Send a serialized log compaction job to a child process, and return its result. Kill the
    process and return a failure if no valid result comes within `limit_s` seconds."""
    try:
        with trio.fail_after(limit_s):
            return await _exchange(process, message)
    except (trio.TooSlowError, PeerFault, ValueError) as error:
        process.kill()
        await process.wait()
        reason = str(error) or f"no result after {limit_s:.0f} s"
        return CompactionFailure(f"the compaction process was killed: {reason}", False)


async def _exchange(process: trio.Process, message: bytes) -> CompactionResult | CompactionFailure:
    assert process.stdin is not None
    assert process.stdout is not None
    frames = FrameSplitter(MESSAGE_BYTES_MAX)
    with suppress(trio.BrokenResourceError):
        await process.stdin.send_all(message)
        while data := await process.stdout.receive_some(_READ_BYTES):
            for frame in frames.feed(data):
                return decode_result(bytes(frame))
    status = await process.wait()
    if status == -signal.SIGKILL:
        return CompactionFailure(f"the compaction process was killed, probably {NO_MEMORY}", False)
    return CompactionFailure(f"the compaction process ended with status {status}", False)
