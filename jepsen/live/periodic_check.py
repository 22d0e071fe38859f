"""Checks the history during a run, in another process, so that clients are not delayed."""

import json
import logging
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from raftlog import launcher

PAUSE_S: Final = 1.0
SHARE: Final = 0.1
"""While a test runs, its history is checked repeatedly for anomalies. Each check reads the whole
history, so the checks are spaced out to take at most this fraction of the time."""
log = logging.getLogger(__name__)


async def check_periodically(directory: Path, found: Callable[[dict[str, int]], object]) -> None:
    """Check the growing history in `directory` for anomalies again and again, until cancelled. If
    there are any, call `found` with the number of occurrences of each."""
    start = partial(
        trio.run_process,
        launcher.command("jepsen.live.checker_process", str(directory)),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        check=False,
        start_new_session=True,  # Ctrl-C only reaches the run, which ends this process
    )
    async with trio.open_nursery() as nursery:
        judge: trio.Process = await nursery.start(start)
        await _ask(judge)  # wait for its start, which takes longer than the checks
        pause_s = PAUSE_S
        while True:
            await trio.sleep(pause_s)
            began = trio.current_time()
            answer = await _ask(judge)
            if answer is None:
                log.warning("the history will not be checked again before the end of the run")
                return
            if answer:
                found(answer)
            pause_s = max(PAUSE_S, (trio.current_time() - began) / SHARE)


async def _ask(judge: trio.Process) -> dict[str, int] | None:
    """Make the checker process `judge` check the history so far, and return how often it found each
    anomaly. Return None if that process has exited; it has logged the reason."""
    assert judge.stdin is not None
    assert judge.stdout is not None
    try:
        await judge.stdin.send_all(b"\n")
    except trio.BrokenResourceError:
        return None
    answer = b""
    while not answer.endswith(b"\n"):
        part = await judge.stdout.receive_some()
        if not part:
            return None
        answer += part
    anomalies: dict[str, int] = json.loads(answer)
    return anomalies
