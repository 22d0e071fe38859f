"""Runs the brokers as processes: starts, watches, restarts and stops them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from subprocess import Popen

import trio

from cli.dev import ready, security
from cli.dev.options import Options, broker_command
from cli.dev.plan import BrokerPlan, Plan
from cli.exits import CommandFailed, ExitCode
from cli.kafka import connecting
from cli.shared_options import Address, Target
from cli.supervision import processes
from cli.supervision.kept_process import KeptProcess, how
from cli.supervision.restarts import RestartPolicy
from partitions.client import NO_RETRY, Client, ClientError, Network
from partitions.wire import ApiKey

TAIL_LINES = 15
TAIL_BYTES = 16 * 1024

Say = Callable[[str], None]
CommandOf = Callable[[BrokerPlan], list[str]]
ASK_TIMEOUT_S = 2.0
POLL_S = 0.05
VERSIONS = {ApiKey.METADATA: 4}


class Supervisor:
    """One cluster's processes. `run` is called once."""

    def __init__(
        self,
        plan: Plan,
        options: Options,
        say: Say,
        command: CommandOf | None = None,
        refused: Mapping[int, str] | None = None,
        started: Mapping[int, Popen[bytes]] | None = None,
    ) -> None:
        """`refused`: brokers that must not be started, and why; `started`: running processes."""
        self._plan = plan
        self._options = options
        self._tell = say
        self._command = command
        self._started = dict(started or {})
        self._kept: dict[int, KeptProcess] = {}
        self._down = dict(refused or {})
        self._code = ExitCode.PRECONDITION if self._down else ExitCode.FAILED
        """The exit code when the cluster fails to start."""
        self._serving = False
        self._failure: CommandFailed | None = None
        self._scope = trio.CancelScope()
        self._hurry = trio.Event()

    @property
    def pids(self) -> dict[int, int]:
        """Pids of running brokers, by broker id."""
        return {broker: kept.pid for broker, kept in self._kept.items() if kept.pid is not None}

    @property
    def down(self) -> dict[int, str]:
        """Reasons of brokers that are not started (again), by broker id."""
        return dict(self._down)

    def _say(self, text: str) -> None:
        with suppress(OSError):  # stderr may be a file on a full disk
            self._tell(text)

    def stop(self) -> None:
        """Stop the brokers gracefully; a second call kills them."""
        if self._scope.cancel_called:
            self._hurry.set()
        self._scope.cancel()

    async def run(self, on_ready: Callable[[], None]) -> None:
        """Run until `stop`. `on_ready` is called once the cluster is ready.

        Brokers that do not start are left out while the others are a majority of the voters. Raises
        CommandFailed when the cluster does not become ready, or when no broker is left.
        """
        self._need_majority()
        if self._failure is not None:
            raise self._failure
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    for broker in self._plan.brokers:
                        if broker.id not in self._down:
                            nursery.start_soon(self._keep, broker)
                    await self._wait_ready()
                    self._serving = True
                    self._publish()
                    on_ready()
        finally:
            if self._options.ready_file is not None:
                ready.remove(self._options.ready_file)
        if self._failure is not None:
            raise self._failure

    async def _wait_ready(self) -> None:
        login = security.client_settings(self._plan, security.ADMIN) if self._plan.secure else {}
        with trio.move_on_after(self._options.ready_timeout_s) as scope:
            await _wait_until_serving(self._expected, login)
        if scope.cancelled_caught:
            for number, reason in sorted(self._down.items()):
                self._say(f"broker {number} is down: {reason}")
            for broker in self._plan.brokers:
                self._say(f"last lines of {broker.log}:\n{tail(broker.log)}")
            self._fail(
                f"the cluster was not ready within {self._options.ready_timeout_s:g} s; see the "
                "logs above",
                ExitCode.TIMED_OUT,
            )
            await trio.lowlevel.checkpoint()

    def _expected(self) -> dict[int, Address]:
        """The brokers that have to become ready: those that are not down for good."""
        return {b.id: b.kafka for b in self._plan.brokers if b.id not in self._down}

    def _need_majority(self) -> None:
        """Fail when less than a majority of the voters is left."""
        voters = self._plan.voters
        left = [broker for broker in voters if broker.id not in self._down]
        if len(left) >= self._plan.majority:
            return
        reasons = "; ".join(f"broker {b.id}: {self._down[b.id]}" for b in voters if b not in left)
        self._fail(
            f"{len(left)} of {len(voters)} voters can start, and the cluster needs "
            f"{self._plan.majority}: {reasons}",
            self._code,
        )

    def _fail(self, message: str, code: ExitCode) -> None:
        if self._failure is None:
            self._failure = CommandFailed(message, code)
        self._scope.cancel()

    async def _keep(self, broker: BrokerPlan) -> None:
        """Run one broker, with restarts."""
        kept = self._kept[broker.id] = KeptProcess(
            f"broker {broker.id}",
            partial(self._start, broker),
            self._say,
            policy=RestartPolicy() if self._options.restart else None,
            hurry=self._hurry,
            grace_s=self._options.grace_s,
            on_change=self._publish,
            last_lines=lambda: f"; last lines of {broker.log}:\n{tail(broker.log)}",
        )
        self._give_up(broker, *await kept.run())

    def _start(self, broker: BrokerPlan) -> Popen[bytes]:
        process = self._started.pop(broker.id, None)
        command = (self._command or broker_command)(broker)
        return process or processes.start(broker.log, command)

    def _give_up(self, broker: BrokerPlan, reason: str, status: int) -> None:
        self._down[broker.id] = f"{reason}; {how(status)}: {last_words(broker.log)}"
        self._say(f"broker {broker.id} is not restarted: {reason}")
        if status == ExitCode.PRECONDITION:
            self._code = ExitCode.PRECONDITION
        if not self._serving:
            self._need_majority()
        elif len(self._down) == len(self._plan.brokers):
            self._fail("no broker is left", ExitCode.FAILED)
        self._publish()

    def _publish(self) -> None:
        """Write the ready file with the current processes, once the cluster is ready.

        A full disk delays it until the next change; the brokers are not affected.
        """
        file = self._options.ready_file
        if file is None or not self._serving:
            return
        try:
            ready.write(file, ready.document(self._plan, self.pids, self._down))
        except OSError as error:
            self._say(f"cannot write {file}: {error.strerror}")


def _listed_by(network: Network, address: Address) -> frozenset[int]:
    """The brokers that one broker lists; none when it does not answer (properly) yet."""
    client = Client(network, [address], timeout_s=ASK_TIMEOUT_S, retry=NO_RETRY, versions=VERSIONS)
    with closing(client), suppress(ClientError):
        return frozenset(connecting.complete(client.brokers()))
    return frozenset()


async def _wait_until_serving(
    wanted: Callable[[], Mapping[int, Address]], client_settings: Mapping[str, str]
) -> None:
    """Return once each of the wanted brokers lists them all: the controller has registered them.

    `wanted` is called each time, so that a broker that fails to start is no longer waited for.
    There is no time-out here: the caller sets it.
    """
    network = connecting.network(Target((), ASK_TIMEOUT_S, tuple(client_settings.items())))
    # No event to wait for: only polling shows that another process is ready.
    while not await _all_serve(network, wanted()):  # noqa: ASYNC110
        await trio.sleep(POLL_S)


async def _all_serve(network: Network, brokers: Mapping[int, Address]) -> bool:
    for address in brokers.values():
        listed = await trio.to_thread.run_sync(_listed_by, network, address, abandon_on_cancel=True)
        if not listed >= set(brokers):
            return False
    return True


def tail(path: Path) -> str:
    """The last lines of a log, indented."""
    return "\n".join(f"    {line}" for line in _last_lines(path)[-TAIL_LINES:]) or "    (empty)"


def last_words(path: Path) -> str:
    """The last line of a log, which has a command's error."""
    lines = [line for line in _last_lines(path) if line.strip()]
    return lines[-1].removeprefix("quorate: ") if lines else f"{path} is empty"


def _last_lines(path: Path) -> list[str]:
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - TAIL_BYTES))
            return file.read(TAIL_BYTES).decode("utf-8", "replace").splitlines()
    except OSError as error:
        return [f"({path} cannot be read: {error.strerror})"]
