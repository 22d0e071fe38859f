"""What workers report, and when one hangs."""

import os
import subprocess
import sys

import trio

from cli.workers.notifications import CHECKS_MAX, NotificationSocket, WorkerWatchdog
from partitions.broker.server.host.systemd import Notifier

PATIENCE_S = 20.0


async def test_a_message_comes_with_the_process_that_sent_it() -> None:
    reports, received = NotificationSocket(), list[tuple[int, list[str]]]()
    environment = {**os.environ, "NOTIFY_SOCKET": reports.name}
    Notifier(environment, os.getpid()).ready("it serves")
    code = (
        "import os; from partitions.broker.server.host.systemd import Notifier; "
        "Notifier(os.environ, 0).status('x'); print(os.getpid())"
    )
    other = await trio.run_process(
        [sys.executable, "-c", code], env=environment, capture_stdout=True, stderr=subprocess.STDOUT
    )
    with trio.fail_after(PATIENCE_S):
        async with trio.open_nursery() as nursery:

            def receive(pid: int, lines: list[str]) -> None:
                received.append((pid, lines))
                if len(received) == 2:
                    nursery.cancel_scope.cancel()

            nursery.start_soon(reports.run, receive)
    assert received == [
        (os.getpid(), ["READY=1", "STATUS=it serves"]),
        (int(other.stdout), ["STATUS=x"]),
    ]


def test_a_worker_hangs_when_it_was_silent_for_several_checks() -> None:
    watchdog = WorkerWatchdog()
    assert not any(watchdog.hangs() for _ in range(100)), "it may take long to read its log"
    watchdog.pinged()
    assert not any(watchdog.hangs() for _ in range(CHECKS_MAX))
    watchdog.pinged()
    assert [watchdog.hangs() for _ in range(CHECKS_MAX + 1)] == [False] * CHECKS_MAX + [True]
    watchdog.restarted()
    assert not watchdog.hangs()
