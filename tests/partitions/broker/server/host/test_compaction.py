"""The processes that compact logs, on a real disk."""

import os
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from partitions.broker.server.host import compaction
from partitions.broker.server.host.compaction import CompactionProcesses
from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.compaction.messages import encode_job
from partitions.protocol.records import Record, build_batch
from raftlog.host import TrioReactor

DIRECTORY = "7-orders-3"


def log_of(root: Path) -> CompactionJob:
    """A job for a log with two values of one key."""
    (root / DIRECTORY).mkdir()
    batches = [
        build_batch([Record(key=b"a", value=value)], base_timestamp=5, base_offset=offset)
        for offset, value in enumerate((b"old", b"new"))
    ]
    path = f"{DIRECTORY}/{0:020d}.log"
    (root / path).write_bytes(b"".join(batches))
    source = CompactionSource(path, 0, 2, sum(map(len, batches)))
    return CompactionJob(DIRECTORY, (source,), 0, (), 1, 9, 9, 1 << 20, 1 << 20, float("inf"))


class Processes:
    """`CompactionProcesses` with results that can be awaited."""

    def __init__(self, root: Path) -> None:
        self.reactor = TrioReactor()
        self.compactor = CompactionProcesses(self.reactor, str(root))

    async def result(self, job: CompactionJob) -> CompactionResult | CompactionFailure:
        """Run a job."""
        send, receive = trio.open_memory_channel[CompactionResult | CompactionFailure](1)
        self.compactor.start(job, send.send_nowait)
        return await receive.receive()


@asynccontextmanager
async def running(root: Path) -> AsyncIterator[Processes]:
    """A running compactor; its processes end with the block."""
    processes = Processes(root)
    async with trio.open_nursery() as nursery:
        await nursery.start(processes.reactor.run)
        await nursery.start(processes.compactor.run)
        yield processes
        nursery.cancel_scope.cancel()


def children() -> set[int]:
    """The processes that this one has started and that still run."""
    threads = Path("/proc/self/task").glob("*/children")
    return {int(each) for thread in threads for each in thread.read_text("ascii").split()}


@pytest.mark.live
async def test_a_process_serves_one_job_after_another_and_is_replaced(tmp_path: Path) -> None:
    before = children()
    job = log_of(tmp_path)
    async with running(tmp_path) as processes:
        result = await processes.result(job)
        assert isinstance(result, CompactionResult)
        assert (result.records_read, result.records_kept) == (2, 1)
        (process,) = children() - before
        gone = job._replace(sources=(job.sources[0]._replace(path=f"{DIRECTORY}/gone"),))
        failure = await processes.result(gone)
        assert isinstance(failure, CompactionFailure)
        assert failure.is_corrupt
        assert children() - before == {process}
        os.kill(process, 9)
        failure = await processes.result(job)
        assert "killed, probably for lack of memory" in failure.reason and not failure.is_corrupt
        assert isinstance(await processes.result(job), CompactionResult)
    assert not children() - before  # those of earlier tests may end meanwhile


async def test_a_large_job_does_not_delay_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has every aborted transaction of the log."""
    threads = []

    def encode(job: CompactionJob) -> bytes:
        threads.append(threading.get_ident())
        raise ValueError("too many")

    monkeypatch.setattr(compaction, "encode_job", encode)
    async with running(tmp_path) as processes:
        result = await processes.result(log_of(tmp_path))
    assert isinstance(result, CompactionFailure) and "too many" in result.reason
    assert threads != [threading.get_ident()]


@pytest.mark.live
async def test_a_process_ends_in_the_middle_of_a_job_when_its_broker_is_gone(
    tmp_path: Path,
) -> None:
    never_ends = log_of(tmp_path)._replace(bytes_per_second=1)
    async with running(tmp_path) as processes:
        process = await processes.compactor._open()
        assert process.stdin is not None
        await process.stdin.send_all(encode_job(never_ends))
        await process.stdin.aclose()
        assert await process.wait() == 0


@pytest.mark.live
async def test_a_process_runs_plain_python_if_the_demanded_build_has_become_stale(
    tmp_path, monkeypatch
):
    code = "import sys, partitions.broker.storage.compaction.process as process;"
    code += "process.compiled.current = lambda: None; process.main(sys.argv[2:])"
    python = [sys.executable, "-Xquorate_compiled=1", "-c", code]
    monkeypatch.setattr(compaction.launcher, "command", lambda *arguments: [*python, *arguments])
    async with running(tmp_path) as processes:
        assert isinstance(await processes.result(log_of(tmp_path)), CompactionResult)


def test_a_compactions_process_imports_neither_the_engine_nor_the_logger() -> None:
    """They would take a third of its memory."""
    code = "import sys, partitions.broker.storage.compaction.serving;"
    code += "assert not {'raftlog.engine', 'structlog'} & sys.modules.keys()"
    subprocess.run([sys.executable, "-c", code], check=True)
