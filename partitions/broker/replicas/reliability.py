"""Decides whether a Raft leader can rely on a replica: it must be connected, online, able to write
to its disk, not shutting down, and not far behind.

The ISR, health reports, the metrics, the `can-stop` command, leadership transfers and automatic
replica balancing all ask `find_flaw`. They only differ in the lag that they allow. No commit
depends on the answer.
"""

from collections.abc import Callable
from enum import Enum
from typing import Final

from raftlog.core.progress import Progress, ProgressState
from raftlog.engine import Engine, Group
from raftlog.engine.reachability import PeerReachability
from raftlog.types import METADATA_GROUP, ReplicaId

LAG_MAX_US: Final = 2_000_000
"""For health reports and for deciding whether a broker can stop, a follower counts as in sync if it
was fully caught up at most this long ago."""

LagLimit = Callable[[Engine, Group, Progress], bool]
"""A lag limit is a function that tells whether a follower is close enough to its leader."""


class Flaw(Enum):
    """The reason why a leader cannot rely on a replica. The values are shown to users."""

    DISCONNECTED = "it is not connected, or does not respond"
    OFFLINE = "it is offline"
    STOPPING = "it is shutting down"
    DISK_HANGS = "its disk hangs"
    DISK_FULL = "its disk is full"
    BEHIND = "it has not caught up"


def is_recent(engine: Engine, group: Group, progress: Progress) -> bool:
    """Return whether a follower has all committed entries, or was caught up within `LAG_MAX_US`
    and since it last came back. This is what "in sync" means for health reports, for deciding
    whether a broker can stop, and for automatic replica balancing."""
    if progress.state is not ProgressState.REPLICATE:
        return False
    # What a follower had before it was away says nothing about whether it keeps up now.
    back_us = engine.reachability.back_us(progress.replica) or 0
    lately_us = max(back_us, engine.reactor.now_us() - LAG_MAX_US)
    was_complete = progress.caught_up_us >= lately_us and progress.match > 0
    return progress.match >= group.node.commit or was_complete


def find_flaw(
    engine: Engine,
    group: Group,
    replica: ReplicaId,
    is_close: LagLimit = is_recent,
    *,
    needs_space: bool = True,
) -> Flaw | None:
    """Return why the Raft group's leader cannot rely on `replica`, for example because it is
    disconnected or lags, or None if it can.

    `replica` may be the leader's own. `is_close` decides whether a follower lags little enough, and
    is called only if nothing else is wrong.

    Without `needs_space`, a full disk is no objection, since it still stores votes and membership
    changes. Nor is it for the metadata quorum, whose entries are stored even then.
    """
    reach = engine.reachability
    if not reach.hears(replica):
        return Flaw.DISCONNECTED
    if flaw := status_flaw(reach, replica, group.id, needs_space=needs_space):
        return flaw
    if replica == group.node.me:
        return None
    progress = group.node.progress.get(replica)
    return None if progress is not None and is_close(engine, group, progress) else Flaw.BEHIND


def status_flaw(
    reach: PeerReachability, replica: ReplicaId, group_id: int, *, needs_space: bool = True
) -> Flaw | None:
    """Return the flaw that the broker of `replica` has announced, which not only leaders know."""
    if reach.is_offline(replica, group_id):
        return Flaw.OFFLINE
    status = reach.status(replica.node)
    if status.is_stopping:
        return Flaw.STOPPING
    if status.disk_hangs:
        return Flaw.DISK_HANGS
    if status.refuses_leaders and needs_space and group_id != METADATA_GROUP:
        return Flaw.DISK_FULL
    return None
