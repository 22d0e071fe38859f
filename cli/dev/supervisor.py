"""Runs the brokers as processes: starts, watches, restarts and stops them."""

import json
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import trio

from cli.dev import controls, ready, security
from cli.dev.options import DevOptions, broker_command
from cli.dev.plan import BrokerPlan, DevPlan
from cli.dev.services import Service
from cli.exits import ExitCode
from cli.supervision import forking, processes
from cli.supervision.kept_process import KeptProcess, how
from cli.supervision.restarts import RestartPolicy
from partitions.clients.kafka import NO_RETRY, Client, ClientError, Network
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.errors import Failed, PreconditionFailed, TimedOut, common_type
from partitions.clients.tools.provisioning.security import ADMIN
from partitions.clients.tools.target import Target
from partitions.protocol.wire import ApiKey
from raftlog.addresses import Address
from raftlog.fork_server import ChildProcess

TAIL_LINES = 15
TAIL_BYTES = 16 * 1024

Say = Callable[[str], None]
CommandOf = Callable[[BrokerPlan], list[str]]
ASK_TIMEOUT_S = 2.0
POLL_S = 0.01
VERSIONS = {ApiKey.METADATA: 4}


class Supervisor:
    """Starts, restarts and stops the processes of one dev cluster. Call `run` only once."""

    def __init__(
        self,
        plan: DevPlan,
        options: DevOptions,
        say: Say,
        command: CommandOf | None = None,
        refused: Mapping[int, str] | None = None,
        started: Mapping[int, ChildProcess] | None = None,
        services: Sequence[Service] = (),
        commands: socket.socket | None = None,
    ) -> None:
        """Prepare to supervise the broker processes of the dev cluster that `plan` describes.

        `refused` maps the ids of brokers that must not be started to the reason. `started` has the
        processes that already run. `commands` is the socket on which the web console asks to kill,
        pause or restart brokers.
        """
        self.services = services
        self._commands = commands
        self._running: dict[int, trio.CancelScope] = {}
        self._wanted: dict[int, trio.Event] = {}
        """By broker id, the event that starts a stopped broker again."""
        self._paused: set[int | None] = set()
        """The pids of the brokers that were paused with SIGSTOP."""
        self._plan = plan
        self._options = options
        self._tell = say
        self._command = command
        self._started = dict(started or {})
        self._kept: dict[int, KeptProcess] = {}
        self._down = dict(refused or {})
        self._kind = PreconditionFailed if self._down else Failed
        """What is raised if the cluster fails to start."""
        self._serving = False
        self._failure: Failed | None = None
        self._scope = trio.CancelScope()
        self._hurry = trio.Event()

    @property
    def pids(self) -> dict[int, int]:
        """Return the pids of the running brokers, by broker id."""
        return {broker: kept.pid for broker, kept in self._kept.items() if kept.pid is not None}

    @property
    def down(self) -> dict[int, str]:
        """Return, by broker id, why brokers were not started or are no longer restarted."""
        return dict(self._down)

    def document(self) -> dict[str, Any]:
        """Return the dev cluster's current addresses and process ids, as they are written to
        `--ready-file`."""
        urls = {service.name: service.url for service in self.services}
        return ready.document(self._plan, self.pids, self._down, urls)

    def _say(self, text: str) -> None:
        with suppress(OSError):  # stderr may be a file on a full disk
            self._tell(text)

    def stop(self) -> None:
        """Stop the brokers gracefully; a second call kills them."""
        if self._scope.cancel_called:
            self._hurry.set()
        self._scope.cancel()

    async def run(
        self, on_ready: Callable[[], None], prepare: Callable[[], None] | None = None
    ) -> None:
        """Run the dev cluster until `stop` is called, and call `on_ready` once it is ready for
        clients.

        `prepare` runs in a thread just before `on_ready`, and can already connect to the brokers,
        for example to create topics. Brokers that do not start are left out, as long as a majority
        of the voters remains. Raises Failed if the cluster does not become ready, or if no broker
        is left.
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
                    for service in self.services:
                        nursery.start_soon(self._offer, service)
                    if prepare is not None:
                        await self._prepare(prepare)
                    self._serving = True
                    self._publish()
                    if self._commands is not None:
                        nursery.start_soon(self._obey, self._commands)
                    on_ready()
        finally:
            if self._options.ready_file is not None:
                ready.remove(self._options.ready_file)
        if self._failure is not None:
            raise self._failure

    async def _prepare(self, prepare: Callable[[], None]) -> None:
        try:
            await trio.to_thread.run_sync(prepare, abandon_on_cancel=True)
        except Failed as error:
            self._fail(error.message, common_type([error]))
            await trio.lowlevel.checkpoint()

    async def _wait_ready(self) -> None:
        credentials = security.client_settings(self._plan, ADMIN) if self._plan.secure else {}
        with trio.move_on_after(self._options.ready_timeout_s) as scope:
            await _wait_until_serving(self._expected, credentials)
        if scope.cancelled_caught:
            for number, reason in sorted(self._down.items()):
                self._say(f"broker {number} is down: {reason}")
            for broker in self._plan.brokers:
                self._say(f"last lines of {broker.log}:\n{tail(broker.log)}")
            self._fail(
                f"the cluster was not ready within {self._options.ready_timeout_s:g} s; see the "
                "logs above",
                TimedOut,
            )
            await trio.lowlevel.checkpoint()

    def _expected(self) -> dict[int, Address]:
        """Return the Kafka addresses, by id, of the brokers to wait for at startup: all except
        those that are no longer started or restarted."""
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
            self._kind,
        )

    def _fail(self, message: str, kind: type[Failed]) -> None:
        if self._failure is None:
            self._failure = kind(message)
        self._scope.cancel()

    async def _keep(self, broker: BrokerPlan) -> None:
        """Run one broker's process, with automatic restarts. If it is stopped for good, wait until
        the web console asks to start it, and then run it again."""
        while True:
            wanted = self._wanted[broker.id] = trio.Event()
            self._down.pop(broker.id, None)
            with trio.CancelScope() as self._running[broker.id]:
                await self._run_broker(broker)
            await wanted.wait()

    async def _run_broker(self, broker: BrokerPlan) -> None:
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

    def _start(self, broker: BrokerPlan) -> ChildProcess:
        process = self._started.pop(broker.id, None)
        command = (self._command or broker_command)(broker)
        process = process or forking.SERVER.start(command, broker.log)
        return process or processes.start(broker.log, command)

    async def _offer(self, service: Service) -> None:
        """Start an HTTP service (the console or the schema registry) on demand: whenever a client
        connects to its port and its process is not running."""
        log = self._plan.log_of(service.name)
        while True:
            await trio.lowlevel.wait_readable(service.listener)
            start = partial(service.start, self._plan)
            kept = KeptProcess(service.name, start, self._say, policy=None, hurry=self._hurry)
            try:
                _, status = await kept.run()
                reason = last_words(log) if status > 0 else ""
            except OSError as error:
                reason = str(error)
            if reason:
                self._say(f"{service.name} has failed: {reason}")
                service.refuse(f"quorate's {service.name} has failed: {reason}")

    async def _obey(self, commands: socket.socket) -> None:
        """Execute the commands from the console's buttons, and respond with the processes'
        states."""
        commands.setblocking(False)
        while True:
            await trio.lowlevel.wait_readable(commands)
            with suppress(OSError):  # the console has ended
                command, _, number = (
                    commands.recv(controls.DATAGRAM_BYTES_MAX).decode().partition(" ")
                )
                if command in controls.COMMANDS and int(number) in self._kept:
                    self.control(command, int(number))
                commands.send(json.dumps(self.states()).encode())

    def control(self, command: str, broker: int) -> None:
        """Pause, resume, kill, start or restart a broker, as the web console requests. A killed
        broker is not restarted automatically."""
        kept = self._kept[broker]
        self._say(f"console: {command} broker {broker}")
        if command == controls.PAUSE:
            kept.send_signal(signal.SIGSTOP)
            self._paused.add(kept.pid)
        elif command == controls.RESUME:
            kept.send_signal(signal.SIGCONT)
            self._paused.discard(kept.pid)
        elif command == controls.KILL:
            kept.kill()
            self._running[broker].cancel()
        elif command == controls.RESTART or self.states()[broker] == controls.STOPPED:
            self._running[broker].cancel()
            self._wanted[broker].set()

    def states(self) -> dict[int, str]:
        """Return whether each broker's process is running, paused or stopped."""
        self._paused &= set(self.pids.values())

        def state(broker: int, pid: int | None) -> str:
            is_killed = self._running[broker].cancel_called and not self._wanted[broker].is_set()
            if pid is None or is_killed:
                return controls.STOPPED
            return controls.PAUSED if pid in self._paused else controls.RUNNING

        return {broker: state(broker, kept.pid) for broker, kept in self._kept.items()}

    def _give_up(self, broker: BrokerPlan, reason: str, status: int) -> None:
        self._down[broker.id] = f"{reason}; {how(status)}: {last_words(broker.log)}"
        self._say(f"broker {broker.id} is not restarted: {reason}")
        if status == ExitCode.PRECONDITION:
            self._kind = PreconditionFailed
        if not self._serving:
            self._need_majority()
        elif len(self._down) == len(self._plan.brokers):
            self._fail("no broker is left", Failed)
        self._publish()

    def _publish(self) -> None:
        """Write the dev cluster's addresses and current process ids to `--ready-file`, if the
        cluster is ready.

        A failed write, as on a full disk, is only reported. It is tried again when the processes
        next change, and does not affect the brokers.
        """
        file = self._options.ready_file
        if file is None or not self._serving:
            return
        try:
            ready.write(file, self.document())
        except OSError as error:
            self._say(f"cannot write {file}: {error.strerror}")


def _listed_by(network: Network, address: Address) -> frozenset[int]:
    """Return the broker ids in one broker's metadata, or none if it does not respond properly
    yet."""
    client = Client(network, [address], timeout_s=ASK_TIMEOUT_S, retry=NO_RETRY, versions=VERSIONS)
    with closing(client), suppress(ClientError):
        return frozenset(connecting.complete(client.brokers()))
    return frozenset()


async def _wait_until_serving(
    wanted: Callable[[], Mapping[int, Address]], client_settings: Mapping[str, str]
) -> None:
    """Wait until every broker in `wanted()` lists all of those brokers in its metadata, which shows
    that the controller has registered them.

    `wanted` is called for each poll, so that a broker that fails to start is no longer waited for.
    The caller must set a timeout.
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
    """Return the last lines of a log, indented for an error message."""
    return "\n".join(f"    {line}" for line in _last_lines(path)[-TAIL_LINES:]) or "    (empty)"


def last_words(path: Path) -> str:
    """Return the last non-empty line of a log, where a failed command has printed its error."""
    lines = [line for line in _last_lines(path) if line.strip()]
    return lines[-1].removeprefix("quorate: ") if lines else f"{path} is empty"


def _last_lines(path: Path) -> list[str]:
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - TAIL_BYTES))
            return file.read(TAIL_BYTES).decode("utf-8", "replace").splitlines()
    except OSError as error:
        return [f"({path} cannot be read: {error.strerror})"]
