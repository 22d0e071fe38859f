"""Takes one group's replica out of service, while the process and its other groups continue.

The cause is a CorruptLog: the leader's entries do not continue this log, bytes on the disk have
changed or are inaccessible, or an entry cannot be applied. Such a replica may have acknowledged
entries that it no longer has, so it must not take part any more: it is removed from the engine's
groups, and messages for it are dropped. The write-ahead log records the reason, and a start brings
the replica back only if it has all these entries (`returning`).

Its files stay as they are, and are synced once. Its records (creation, vote, checkpoint) are
carried forward like any other group's, and its entries are kept (`raftlog.wal.kept_entries`).
"""

import sys
from collections.abc import Callable
from functools import partial

from raftlog.engine.group import Group
from raftlog.engine.network.links import PeerLinks
from raftlog.engine.reachability import PeerReachability
from raftlog.engine.timers import TickSchedule
from raftlog.errors import CorruptLog
from raftlog.interruptions import raise_if_from_signal
from raftlog.messages import TimeoutNow
from raftlog.seams import Reactor
from raftlog.types import Role
from raftlog.wal.wal import Wal


class OfflineGroups:
    """Takes damaged groups of one engine out of service, and records the reasons."""

    def __init__(
        self,
        *,
        wal: Wal,
        reactor: Reactor,
        groups: dict[int, Group],
        schedule: TickSchedule,
        links: PeerLinks,
        reachability: PeerReachability,
        after_durable: Callable[[Callable[[], None]], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        """`failed` is called with disk errors, which end the process."""
        self._wal = wal
        self._reactor = reactor
        self._groups = groups
        self._schedule = schedule
        self._links = links
        self._reach = reachability
        self._after_durable = after_durable
        self._failed = failed

    def guard(self, group: Group, step: Callable[..., None], *args: object) -> bool:
        """Call `step(*args)` on behalf of a group, and take the group offline if that raises
        CorruptLog.

        Return False if the group is offline, because of this call or from before. `step` is not
        called for a group that was offline before, which must not acknowledge anything.
        """
        if group.offline:
            return False
        try:
            step(*args)
        except CorruptLog as error:
            self.take(group, str(error))
            return False
        return True

    def take(self, group: Group, reason: str) -> None:
        """Take this node's replica of the group out of service. Its pending proposals and reads get
        the outcome UNKNOWN later in this iteration of the event loop."""
        if self._groups.get(group.id) is not group:
            return  # offline already
        damage = sys.exception()
        if isinstance(damage, CorruptLog):
            raise_if_from_signal(damage)  # A signal is no damage, and must not be recorded as that.
        # Remove the group first. From here on it gets no messages or ticks, and `guard` keeps a
        # sync that is in flight from releasing its acks.
        del self._groups[group.id]
        group.offline = reason
        self._schedule.forget(group)
        if group.node.role is Role.LEADER:
            self._hand_over(group)
        self._links.retire(group)
        self.note(group.id, reason)
        self._keep(group)
        group.app.offline(reason)
        # Later, because the caller may be in the middle of an operation that these callbacks would
        # re-enter.
        self._reactor.call_soon(group.abandon)

    def note(self, group_id: int, reason: str) -> None:
        """Record in the write-ahead log why a group is offline, and tell the peers. The group may
        be one that could not be opened."""
        self._reach.offline[group_id] = reason
        self._links.tell_offline()
        self._wal.stage_offline(group_id, reason)
        self._after_durable(_nothing)

    def forget(self, group_id: int) -> None:
        """Forget an offline group that was removed. Once the removal is durable, also delete the
        entries that were copied out of the write-ahead log in case the group returned to
        service."""
        if self._reach.offline.pop(group_id, None) is not None:
            self._links.tell_offline()
            self._after_durable(partial(self._remove_entries, group_id))

    def _remove_entries(self, group_id: int) -> None:
        remove = partial(self._wal.kept.remove, (group_id,))
        self._reactor.offload(remove, self._removed, background=True)

    def _removed(self, error: BaseException | None) -> None:
        if error is not None:
            self._failed(error)

    def _hand_over(self, group: Group) -> None:
        """Ask another voter to campaign at once, because this leader is going offline. That is safe
        without waiting for it to catch up: Raft elects only a replica that has all committed
        entries."""
        successor = self._reach.best_successor(group)
        if successor is not None:
            self._links.send_message(group.id, successor, TimeoutNow(group.node.term))

    def _keep(self, group: Group) -> None:
        """Sync an offline group's log files as they are, and close them. The sync runs on the
        background thread, ahead of any later recycling of the write-ahead log's segments."""
        try:
            job = group.log.sync_job()
        except CorruptLog:
            group.log.close()
            return  # damaged files cannot be synced

        def synced(error: BaseException | None) -> None:
            if error is not None and not isinstance(error, CorruptLog):
                self._failed(error)
            else:
                group.log.close()

        self._reactor.offload(job, synced, background=True)


def _nothing() -> None:
    """Do nothing. This is passed as a callback to `Engine.after_durable`, because any callback that
    waits there forces the write-ahead log to write and sync its pending records."""
