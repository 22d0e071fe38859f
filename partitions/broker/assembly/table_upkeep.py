"""Rebuilds damaged segment indexes, and completes each log's catalog (a file with a summary row for
each closed segment).

A catalog is written when its log is synced. An idle log is never synced, so a sync is requested if
closed segments have no row: after an upgrade, or when the catalog was lost.
"""

from collections.abc import Callable
from functools import partial

import structlog

from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.tables.repair import Repair, repair_of
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.errors import CorruptLog
from raftlog.seams import Reactor
from raftlog.thresholds import threshold

log = structlog.get_logger()

CHECK_US = threshold(10_000_000, tiny=(1_000_000,))
BUSY_CHECK_US = 1_000_000
"""Each log has a catalog file that summarizes its closed segments. While some catalogs lack
segments, they are checked at this interval instead of `CHECK_US`."""
LOGS_MAX = threshold(16, tiny=(3,))
"""One periodic check requests a sync of at most this many logs. The sync adds missing segments to
the log's catalog, the file that summarizes its closed segments."""


class TableUpkeep:
    """Rebuilds damaged segment indexes, one at a time on a thread. It also has idle logs synced if
    their catalog (the file that summarizes closed segments) is incomplete."""

    def __init__(self, reactor: Reactor, manager: ReplicaManager) -> None:
        self._reactor = reactor
        self._manager = manager
        self._damaged: dict[str, object] = {}
        """The damaged index files, by path. The first one is being repaired."""
        self._is_started = False
        self._catalogs = PeriodicTask(reactor, "catalogs", self._check)

    def start(self) -> None:
        """Begin to rebuild damaged segment indexes, and to look periodically for logs whose catalog
        (the file that summarizes their closed segments) is incomplete. Call this when all Raft
        groups are running."""
        self._is_started = True
        self._go_on(self._repair_next)
        self._catalogs.after(CHECK_US)

    def _check(self) -> None:
        manager, due = self._manager, []
        if manager.files.tables.has_catalogs() and not manager.disk_nearly_full:
            waiting = [each for each in manager.replicas.values() if each.log.catalog.waiting]
            due = [each for each in waiting if manager.is_steady(each)][:LOGS_MAX]
        for replica in due:
            manager.checkpoint(replica)
        has_more = len(due) == LOGS_MAX or any(each.log.catalog.waiting for each in due)
        self._catalogs.after(BUSY_CHECK_US if has_more else CHECK_US)

    def repair(self, path: str, owner: object) -> None:
        """Queue a damaged index file to be rebuilt."""
        if path not in self._damaged:
            self._damaged[path] = owner
            if self._is_started and len(self._damaged) == 1:
                self._reactor.call_soon(partial(self._go_on, self._repair_next))

    def _go_on(self, step: Callable[..., None], *args: object) -> None:
        """Call `step(*args)` as part of rebuilding a damaged segment index. If it raises an
        exception, forget all indexes that wait for repair; each is noticed again when it is next
        read."""
        if not boundary_of(self._reactor).run("duty repair of indexes", step, *args):
            self._damaged.clear()

    def _repair_next(self) -> None:
        while self._damaged:
            path, owner = next(iter(self._damaged.items()))
            directory = path.rpartition("/")[0]
            for replica in self._manager.running():
                repair = repair_of(replica.log, owner) if replica.log.path == directory else None
                if repair is not None:
                    done = partial(self._go_on, self._found, path, replica, repair)
                    self._reactor.offload_read(repair.find, done)
                    return
            del self._damaged[path]

    def _found(
        self, path: str, replica: PartitionReplica, repair: Repair, error: BaseException | None
    ) -> None:
        """Put a rebuilt segment index into use, unless rebuilding it failed with `error`, and start
        on the next damaged index. One that stays damaged is noticed again when it is next read from
        the disk."""
        if error is not None and not isinstance(error, OSError | CorruptLog):
            raise error
        if self._manager.is_steady(replica) and repair.is_current:
            with offline_if_damaged(replica.group_handle):
                if error is None:
                    repair.apply()
                    self._manager.checkpoint(replica)
                    replica.log.files.tables.rebuilt += 1
                    log.warning("a damaged index was rebuilt", path=path)
                elif isinstance(error, CorruptLog):
                    raise error
                else:
                    log.warning("a damaged index is not rebuilt yet", path=path, reason=str(error))
        del self._damaged[path]
        self._repair_next()
