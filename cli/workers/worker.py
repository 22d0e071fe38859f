"""Describe a *worker*: one of the several broker processes that `quorate broker start` runs on one
machine when `broker.workers` is set."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from cli.supervision import processes
from cli.supervision.kept_process import KeptProcess
from cli.workers.notifications import WorkerWatchdog
from metadata.cluster.settings.addresses import Endpoint, parse_address
from metadata.cluster.settings.loading import BrokerSettings
from metadata.cluster.settings.workers import worker_settings
from partitions.broker.server.host.machine_limits import memory_limit
from partitions.broker.storage.compaction.memory import (
    BUFFER_SETTING,
    key_map_bytes_max,
    processes_max,
)
from partitions.clients.tools.errors import PreconditionFailed
from raftlog.disk.properties import FILE_NAME, DirectoryLock
from raftlog.errors import Misconfigured


class BrokerWorker:
    """The node id, command line and process state of one of this machine's brokers."""

    def __init__(self, settings: Mapping[str, str], options: Sequence[str]) -> None:
        """Build the `quorate broker start` command line for one of this machine's brokers.

        `settings` are this broker's own, such as its node id, and override the shared settings
        file. `options` are further arguments for the command.
        """
        self.node = int(settings["node.id"])
        self.directory = settings["log.dirs"]
        admin = settings.get("admin.listener")
        self.admin = Endpoint("admin.listener", *parse_address(admin)) if admin else None
        changes = [part for pair in settings.items() for part in ("--set", "=".join(pair))]
        self.command = processes.start_command([*options, *changes])
        self.process: KeptProcess | None = None
        self.starts = 0
        self.serves = False
        self.given_up = ""
        """Why the supervisor has stopped restarting the process; empty until then."""
        self.last_status = 0
        self.watchdog = WorkerWatchdog()

    @property
    def pid(self) -> int | None:
        """Return the id of the worker's process, or None while none runs."""
        return None if self.process is None else self.process.pid


def make_workers(settings: BrokerSettings, options: Sequence[str]) -> tuple[BrokerWorker, ...]:
    """Return a `BrokerWorker` for each of the `broker.workers` brokers to run on this machine,
    without starting them.

    Raises Failed if a broker's data directory is unformatted or in use.
    """
    shared = _flags(settings) | _compaction_share(settings)
    workers = tuple(
        [
            BrokerWorker(shared | worker_settings(settings.values, number), options)
            for number in range(settings.integer("broker.workers"))
        ]
    )
    missing = [each for each in workers if not (Path(each.directory) / FILE_NAME).exists()]
    if missing:
        raise PreconditionFailed(
            f"{missing[0].directory}, the directory of broker {missing[0].node}, is not formatted "
            f"({len(missing)} of {len(workers)} are not): `quorate storage format` with the same "
            "settings prepares all of them; with --ignore-formatted it keeps the others"
        )
    for each in workers:
        try:
            with DirectoryLock(each.directory):
                pass
        except (Misconfigured, OSError) as error:
            raise PreconditionFailed(f"broker {each.node}: {error}") from error
    return workers


def _compaction_share(settings: BrokerSettings) -> dict[str, str]:
    """Return the settings of compaction that the workers' common memory limit lowers."""
    if BUFFER_SETTING in settings.static:
        return {}
    share = memory_limit().size // settings.integer("broker.workers")
    limits = {BUFFER_SETTING: key_map_bytes_max(share), "log.cleaner.threads": processes_max(share)}
    return {name: str(limit) for name, limit in limits.items() if limit < settings.integer(name)}


def _flags(settings: BrokerSettings) -> dict[str, str]:
    """Return the settings that were given on the command line."""
    given = settings.static.items()
    return {name: text for name, text in given if settings.origins[name].location == "flag"}
