"""Supervise the broker processes (*workers*) that `broker.workers` runs on this machine, until a
signal arrives or all have failed for good."""

import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial
from subprocess import Popen

import structlog
import trio

from cli.exits import ExitCode
from cli.supervision import processes
from cli.supervision.kept_process import FINAL, KeptProcess, how
from cli.supervision.restarts import RestartPolicy
from cli.workers.endpoints import MachineEndpoints
from cli.workers.notifications import CHECKS_MAX, NotificationSocket
from cli.workers.worker import BrokerWorker, make_workers
from metadata.cluster.settings.addresses import Endpoint
from metadata.cluster.settings.loading import BrokerSettings
from metadata.cluster.settings.name_access import NameAccess
from partitions.broker.server.host.admin import AdminPort
from partitions.broker.server.host.shutdown import unless_stopped
from partitions.broker.server.host.systemd import Notifier
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from raftlog.host import Complaints, TrioReactor
from raftlog.host.peer_listener import listen

log = structlog.get_logger()

WATCHDOG_S = 30.0
"""A worker whose event loop is silent for this long is killed, unless WATCHDOG_USEC overrides
it."""
FAILED_STARTS_MAX = 10
_VARIABLES = ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID")


class WorkerSupervisor:
    """Starts, restarts and stops the brokers that `broker.workers` runs on one machine.

    Call `run` only once.
    """

    def __init__(
        self,
        workers: Sequence[BrokerWorker],
        admin: Endpoint | None,
        environment: Mapping[str, str],
        access: NameAccess | None = None,
    ) -> None:
        self._workers = workers
        self._admin = admin
        self._access = access
        self._notifier = Notifier(environment, os.getpid())
        given = environment.get("WATCHDOG_USEC", "")
        self._watchdog_s = (int(given) / 1e6 if given.isdecimal() else 0) or WATCHDOG_S
        self._notifications = NotificationSocket()
        self._scope = trio.CancelScope()
        self._hurry = trio.Event()
        self._ready = False

    async def run(self) -> None:
        """Run this machine's broker processes until SIGTERM or SIGINT. Raises Failed if all of them
        have failed and are no longer restarted."""
        reactor, page = TrioReactor(), None
        if self._admin is not None:
            page = await unless_stopped(partial(self._page, self._admin, Complaints(reactor)))
            if page is None:
                return
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async with trio.open_nursery() as outer:
                outer.start_soon(self._stop_at_signal, signals)
                with self._scope:
                    async with trio.open_nursery() as nursery:
                        await nursery.start(reactor.run)
                        self._notifier.watch(reactor, lambda: False)
                        nursery.start_soon(self._notifications.run, self._notified)
                        nursery.start_soon(self._watch)
                        if page is not None:
                            nursery.start_soon(page.run)
                        for worker in self._workers:
                            nursery.start_soon(self._keep, worker)
                outer.cancel_scope.cancel()
        if all(worker.given_up for worker in self._workers):
            reasons = "; ".join(f"broker {each.node}: {each.given_up}" for each in self._workers)
            raise self._failure_type()(f"no worker is left: {reasons}")
        log.info("workers stopped", workers=len(self._workers))

    async def _page(self, admin: Endpoint, lines: Complaints) -> AdminPort:
        sock = await listen(admin.host, admin.port, "admin.listener", self._notifier.status)
        return AdminPort(sock, MachineEndpoints(self._workers).answer, lines, access=self._access)

    def _failure_type(self) -> type[Failed]:
        """Return the type of exception to raise when all broker processes have failed, which
        determines this process's exit code.

        If all failed because of invalid settings or a bad data directory, the exit code says so,
        and systemd does not restart the service in vain.
        """
        codes = {worker.last_status for worker in self._workers}
        if not codes <= set(FINAL):
            return Failed
        return PreconditionFailed if ExitCode.PRECONDITION in codes else Invalid

    async def _stop_at_signal(self, signals: AsyncIterator[int]) -> None:
        await anext(signals)
        self._notifier.stopping("stopping the workers")
        self._scope.cancel()
        await anext(signals)
        self._hurry.set()

    async def _keep(self, worker: BrokerWorker) -> None:
        def changed() -> None:
            worker.serves = False
            worker.watchdog.restarted()
            self._tell()

        worker.process = KeptProcess(
            f"broker {worker.node}",
            partial(self._start, worker),
            log.warning,
            policy=RestartPolicy(failed_starts_max=FAILED_STARTS_MAX),
            hurry=self._hurry,
            on_change=changed,
        )
        reason, worker.last_status = await worker.process.run()
        worker.given_up = f"{reason}; {how(worker.last_status)}, see its log"
        log.error("worker is not restarted", broker=worker.node, reason=worker.given_up)
        self._tell()
        if all(each.given_up for each in self._workers):
            self._scope.cancel()

    def _start(self, worker: BrokerWorker) -> Popen[bytes]:
        environment = {
            "NOTIFY_SOCKET": self._notifications.name,
            "WATCHDOG_USEC": str(round(self._watchdog_s * 1e6)),
        }
        worker.starts += 1
        return processes.start(None, worker.command, environment)

    def _notified(self, pid: int, lines: list[str]) -> None:
        for worker in self._workers:
            if worker.pid != pid:
                continue
            if "WATCHDOG=1" in lines:
                worker.watchdog.pinged()
            if "READY=1" in lines:
                worker.serves = True
                self._tell()

    def _tell(self) -> None:
        """Report to systemd how many of this machine's brokers serve clients.

        Also report, only once, that the service is ready: when at least one broker serves, and all
        others serve too or have failed for good.
        """
        if self._scope.cancel_called:
            return  # it knows that they are stopping
        serving = sum(worker.serves for worker in self._workers)
        status = f"{serving} of {len(self._workers)} workers serve clients"
        if self._ready or not serving or not all(w.serves or w.given_up for w in self._workers):
            self._notifier.status(status)
            return
        self._ready = True
        self._notifier.ready(status)
        log.info("all workers serve clients", workers=serving)

    async def _watch(self) -> None:
        """Keep checking the watchdog pings of this machine's broker processes, and kill any whose
        event loop hangs, so that it is restarted."""
        while True:
            await trio.sleep(self._watchdog_s / CHECKS_MAX)
            for worker in self._workers:
                if worker.process is not None and worker.watchdog.hangs():
                    log.error("worker hangs: killed", broker=worker.node, pid=worker.pid)
                    worker.process.kill()


def run_workers(settings: BrokerSettings, options: Sequence[str]) -> None:
    """Run as many broker processes as the setting `broker.workers` says, until SIGTERM or SIGINT.

    `options` are passed on to the `quorate broker start` of each.
    """
    workers = make_workers(settings, options)
    access = NameAccess.of(settings)
    supervisor = WorkerSupervisor(workers, settings.admin_listener, os.environ.copy(), access)
    for name in _VARIABLES:
        os.environ.pop(name, None)  # meant for this process, not for the workers
    trio.run(supervisor.run)
