"""The supervisor of a machine's workers, with processes that only report as workers do."""

import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from cli.exits import ExitCode, exit_code
from cli.workers import supervisor as supervisors
from cli.workers.notifications import NotificationSocket
from cli.workers.supervisor import WorkerSupervisor
from cli.workers.worker import BrokerWorker, make_workers
from metadata.cluster.settings.loading import load_settings
from partitions.clients.tools.errors import Failed
from raftlog.disk.properties import FILE_NAME, DirectoryLock

PATIENCE_S = 60.0
SERVE = """
import os, sys
from partitions.broker.server.host.systemd import Notifier
Notifier(os.environ, 0).ready("")
sys.stdin.read()
"""
HANG = SERVE.replace('ready("")', 'status("it pings once\\nWATCHDOG=1")')


def worker(node: int, code: str) -> BrokerWorker:
    made = BrokerWorker({"node.id": str(node), "log.dirs": "/nowhere"}, ())
    made.command = [sys.executable, "-c", code]
    return made


async def run_until(
    workers: list[BrokerWorker], condition: Callable[[list[str]], bool], **environment: str
) -> list[str]:
    """Run them until what was reported to systemd fulfils the condition; returns that."""
    systemd, lines = NotificationSocket(), list[str]()
    supervisor = WorkerSupervisor(workers, None, {"NOTIFY_SOCKET": systemd.name, **environment})

    def receive(pid: int, more: list[str]) -> None:
        assert pid == os.getpid()
        lines.extend(more)
        if condition(lines) and "STOPPING=1" not in lines:
            os.kill(os.getpid(), signal.SIGTERM)

    with trio.fail_after(PATIENCE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(systemd.run, receive)
            await supervisor.run()
            nursery.cancel_scope.cancel()
    assert all(each.pid is None for each in workers)
    return lines


def test_nothing_starts_unless_all_directories_are_formatted_and_free(tmp_path: Path) -> None:
    settings = load_settings(
        flags={"node.id": "1", "log.dirs": str(tmp_path), "broker.workers": "2"}
        | {"peer.listener": "127.0.0.1:9192"}
    )
    for directory in (tmp_path, tmp_path / "worker-1"):
        with pytest.raises(Failed, match=f"{directory}, .* is not formatted") as refused:
            make_workers(settings, ())
        assert exit_code(refused.value) == ExitCode.PRECONDITION
        directory.mkdir(exist_ok=True)
        (directory / FILE_NAME).touch()
    assert [each.node for each in make_workers(settings, ())] == [1, 1001]
    with (
        DirectoryLock(tmp_path / "worker-1"),
        pytest.raises(Failed, match=r"broker 1001: .* in use by process"),
    ):
        make_workers(settings, ())


async def test_the_machine_is_ready_when_all_workers_serve() -> None:
    lines = await run_until([worker(1, SERVE), worker(1001, SERVE)], lambda seen: "READY=1" in seen)
    assert lines.count("READY=1") == 1
    assert lines[lines.index("READY=1") + 1] == "STATUS=2 of 2 workers serve clients"


async def test_a_worker_that_is_of_no_use_does_not_take_the_others_along() -> None:
    workers = [worker(1, SERVE), worker(1001, "import sys; sys.exit(5)")]
    lines = await run_until(workers, lambda seen: "READY=1" in seen)
    assert "STATUS=1 of 2 workers serve clients" in lines
    assert workers[1].given_up == "it keeps failing; exit code 5, see its log"


@pytest.mark.parametrize(("codes", "expected"), [((5, 5), 5), ((5, 3), 1), ((2, 2), 2)])
async def test_without_workers_it_ends_with_the_reasons(
    codes: tuple[int, int], expected: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """5 and 2 keep systemd from restarting it, so they must be true of all workers."""
    monkeypatch.setattr(supervisors, "FAILED_STARTS_MAX", 2)
    workers = [worker(at, f"import sys; sys.exit({code})") for at, code in enumerate(codes)]
    with (
        trio.fail_after(PATIENCE_S),
        pytest.raises(Failed, match="no worker is left") as end,
    ):
        await WorkerSupervisor(workers, None, {}).run()
    assert exit_code(end.value) == ExitCode(expected)
    assert f"broker 1: {workers[1].given_up}" in end.value.message


async def test_a_worker_that_hangs_is_killed_and_restarted() -> None:
    hanging = worker(1, HANG)
    await run_until([hanging], lambda _: hanging.starts == 2, WATCHDOG_USEC="30000")
