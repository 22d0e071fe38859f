"""Gives each call of a run into its adapter a deadline. `threaded_client` has those of clients."""

import logging
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

import trio

from jepsen.clients.client import Unsuitable
from jepsen.hosts.host import RUN_S
from jepsen.live.user_errors import is_built_in
from jepsen.plugins import deadlines
from jepsen.plugins.deadlines import Overdue
from jepsen.systems.processes import READY_S, STOP_S, Processes
from jepsen.systems.system import System

BASE_S: Final = 30.0
"""A call may take this long, plus a multiple of `--start-timeout`."""
START_TIMEOUTS: Final = 5
STEP_TIMEOUTS: Final = 2
log = logging.getLogger(__name__)


def start_limit_s(start_timeout_s: float | None = None) -> float:
    """Return the time for an adapter's constructor, for `start`, and for what precedes them."""
    return BASE_S + START_TIMEOUTS * (start_timeout_s or READY_S)


def failure(what: str, error: BaseException) -> str:
    """Describe why a call into an adapter has failed."""
    if isinstance(error, Unsuitable):
        return str(error)
    return f"the adapter's {what} raised {type(error).__name__}: {error}"


class AdapterCalls:
    """Makes the calls into one adapter. One that takes too long raises Overdue."""

    def __init__(self, system: System, start_timeout_s: float | None = None) -> None:
        self._system = system
        self.start_timeout_s = timeout_s = start_timeout_s or (
            system.start_timeout_s if isinstance(system, Processes) else READY_S
        )
        # Built-in adapters limit each command of a node themselves, with a more precise error.
        commands_s = 2 * RUN_S * len(system.nodes) if is_built_in(system) else 0
        self.start_s = commands_s + start_limit_s(timeout_s)
        self.step_s = self._heal_s = commands_s + BASE_S + STEP_TIMEOUTS * timeout_s
        self._stop_s = commands_s + BASE_S + timeout_s
        self._is_patient = is_built_in(system)
        self._waiting: dict[trio.CancelScope, bool] = {}
        """The scope of each call that is under way, and whether that call heals."""

    async def step[T](
        self, what: str, call: Callable[..., T], *arguments: Any, heals: bool = False
    ) -> T:
        """Make a call in a thread. A cancellation waits for it, so that no heal overlaps it."""
        await trio.lowlevel.checkpoint_if_cancelled()
        with trio.move_on_after(self._limit_s(heals)) as scope:
            scope.shield = True
            self._waiting[scope] = heals
            try:
                return await trio.to_thread.run_sync(call, *arguments, abandon_on_cancel=True)
            finally:
                del self._waiting[scope]
        overdue = Overdue(what, self._limit_s(heals))
        self.hurry(even_heals=heals)
        raise overdue

    def _limit_s(self, heals: bool) -> float:
        return self._heal_s if heals else self.step_s

    def hurry(self, *, even_heals: bool = False) -> None:
        """Leave the current and later calls only a short time, because the run is being aborted.

        Heals usually keep their time, since a fault may outlive the run. A built-in adapter ignores
        the first request altogether: it may be working on a user's running cluster.
        """
        if self._is_patient:
            self._is_patient = False
            return
        self.step_s = min(self.step_s, deadlines.GRACE_S)
        self._stop_s = min(self._stop_s, STOP_S + deadlines.GRACE_S / 2)
        if even_heals:
            self._heal_s = self.step_s
        for scope, heals in self._waiting.items():
            scope.deadline = min(scope.deadline, trio.current_time() + self._limit_s(heals))

    @contextmanager
    def hurrying_at_ctrl_c(self, on_first: Callable[[], None]) -> Iterator[None]:
        """Add `hurry` to trio's handler of Ctrl-C, whose exception reaches no shielded task.

        The first Ctrl-C also calls `on_first`. Only a second one shortens a heal.
        """
        handler = signal.getsignal(signal.SIGINT)
        if threading.current_thread() is not threading.main_thread() or not callable(handler):
            yield
            return
        token = trio.lowlevel.current_trio_token()
        is_repeated = False

        def handle(number: int, frame: Any) -> None:
            nonlocal is_repeated
            token.run_sync_soon(partial(self.hurry, even_heals=is_repeated))
            if not is_repeated:
                token.run_sync_soon(on_first)
            is_repeated = True
            handler(number, frame)

        signal.signal(signal.SIGINT, handle)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, handler)

    def start(self) -> None:
        try:
            deadlines.in_main_thread("start()", self.start_s, self._system.start)
        except KeyboardInterrupt:
            self.hurry()
            raise
        except Overdue as error:
            self.hurry()
            raise Unsuitable(f"{error} (--start-timeout gives it more)") from None

    def dump(self) -> None:
        """Ask a stuck system for debug information. A failure is only logged."""
        try:
            deadlines.in_thread("dump()", self._stop_s, self._system.dump)
        except Exception as error:
            log.warning("%s", failure("dump()", error))

    def stop(self, before_exit: Callable[[Overdue], int]) -> str:
        """Stop the system. If that fails, kill its nodes, and return the reason; else return "".

        `before_exit` is that of `deadlines.in_main_thread`.
        """
        try:
            deadlines.in_main_thread("stop()", self._stop_s, self._system.stop, before_exit)
        except (Exception, SystemExit) as error:
            reason = failure("stop()", error)
            log.warning("%s", reason)
            if isinstance(self._system, Processes):
                with suppress(Exception):  # The reaper also acts when this process exits.
                    deadlines.in_thread(
                        "stop()", BASE_S, partial(Processes._close_hosts, self._system)
                    )
            return reason
        return ""
