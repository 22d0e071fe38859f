"""Keeps one broker's process running: starts it, restarts it, and stops it at the end."""

import os
import signal
from collections.abc import Callable
from typing import NamedTuple

import trio

from cli.exits import ExitCode
from cli.supervision.processes import GRACE_S
from cli.supervision.restarts import RestartPolicy
from raftlog import system
from raftlog.fork_server import ChildProcess

POLL_S = 0.05
FINAL = (ExitCode.USAGE, ExitCode.PRECONDITION)
"""The exit codes for invalid settings or a bad data directory, where a restart does not help."""


class GivenUp(NamedTuple):
    """Why a process is no longer restarted, with its exit code or negated signal number."""

    reason: str
    status: int


class KeptProcess:
    """Keeps one process running, by restarting it when it exits. Call `run` only once."""

    def __init__(
        self,
        name: str,
        start: Callable[[], ChildProcess],
        say: Callable[[str], None],
        *,
        policy: RestartPolicy | None,
        hurry: trio.Event,
        grace_s: float = GRACE_S,
        on_change: Callable[[], None] = lambda: None,
        last_lines: Callable[[], str] = lambda: "",
    ) -> None:
        """Prepare to supervise the process that calling `start` launches.

        - `policy` decides about restarts, and None disables them.
        - At a stop, the process gets SIGKILL `grace_s` seconds after SIGTERM, or as soon as the
          event `hurry` is set.
        - `on_change` is called whenever the process starts or exits.
        - `say` prints messages, and the text from `last_lines` is appended to the message about an
          exit.
        """
        self._name = name
        self._start = start
        self._say = say
        self._policy = policy
        self._hurry = hurry
        self._grace_s = grace_s
        self._on_change = on_change
        self._last_lines = last_lines
        self._process: ChildProcess | None = None

    @property
    def pid(self) -> int | None:
        """Return the id of the running process, or None while none runs."""
        return None if self._process is None else self._process.pid

    def kill(self) -> None:
        """Kill the process with SIGKILL. `run` then restarts it, if the policy allows."""
        self.send_signal(signal.SIGKILL)

    def send_signal(self, number: signal.Signals) -> None:
        """Signal the process, if it runs."""
        if self._process is not None:
            self._process.send_signal(number)

    async def run(self) -> GivenUp:
        """Start the process, and restart it whenever it exits, until this task is cancelled.

        If restarts are disabled or given up, return the reason and the last exit status.
        """
        while True:
            started = trio.current_time()
            status = await self._run_once()
            self._say(f"{self._name} ended: {how(status)}{self._last_lines()}")
            if self._policy is None:
                return GivenUp("restarts are off", status)
            if status in FINAL:
                return GivenUp("it keeps failing", status)
            uptime_s = trio.current_time() - started
            delay_s = self._policy.died(uptime_s, killed=status == -signal.SIGKILL)
            if delay_s is None:
                return GivenUp(self._policy.reason, status)
            self._say(f"{self._name} restarts in {delay_s:g} s")
            await trio.sleep(delay_s)

    async def _run_once(self) -> int:
        """Start the process, wait for it to exit, and return its exit code or negated signal
        number."""
        self._process = process = self._start()
        self._on_change()
        try:
            return await _end_of(process)
        finally:
            await self._stop(process)
            self._process = None
            self._on_change()

    async def _stop(self, process: ChildProcess) -> None:
        """Send SIGTERM, and then SIGKILL after the grace period or as soon as `hurry` is set."""
        assert process.stdin is not None
        with trio.CancelScope(shield=True):
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
                process.send_signal(signal.SIGCONT)  # it may be paused
                await self._wait_gracefully(process)
            if process.poll() is None:
                self._say(f"{self._name} (pid {process.pid}) did not stop: killed")
                process.send_signal(signal.SIGKILL)
                await _end_of(process)
        process.stdin.close()

    async def _wait_gracefully(self, process: ChildProcess) -> None:
        with trio.move_on_after(self._grace_s) as scope:
            async with trio.open_nursery() as nursery:

                async def give_in() -> None:
                    await self._hurry.wait()
                    scope.cancel()

                nursery.start_soon(give_in)
                await _end_of(process)
                nursery.cancel_scope.cancel()


async def _end_of(process: ChildProcess) -> int:
    """Wait for the process to exit; returns its exit status."""
    while process.poll() is None:
        descriptor = system.exit_descriptor(process.pid)
        if descriptor is None:
            await trio.sleep(POLL_S)
            continue
        try:
            await trio.lowlevel.wait_readable(descriptor)
        finally:
            os.close(descriptor)
    return process.wait()


def how(status: int) -> str:
    """Describe an exit status in words, such as "exit code 1" or "killed by SIGKILL"."""
    if status >= 0:
        return f"exit code {status}"
    return f"killed by {signal.Signals(-status).name}"
