"""Reports which limit keeps a share group's members from acquiring more records, for health checks
and `quorate queue list`."""

from collections.abc import Iterator
from functools import cache
from typing import Final

from partitions.broker.coordinators.groups.share.leader import RANGES_MAX, ShareLeader
from partitions.broker.coordinators.groups.share.share_partition import SharePartition
from partitions.broker.coordinators.groups.share.state_records import ShareKey

STORED_STATE: Final = (
    "a partition of __share_group_state is full, and takes no further groups; delete share groups "
    "that are not needed"
)
_MEMORY: Final = (
    f"the share groups on its leader have more than {RANGES_MAX:,} ranges of records in flight; "
    "lower their share.partition.max.record.locks, or move leaders away"
)


def reached(leader: ShareLeader) -> Iterator[tuple[ShareKey, str]]:
    """Yield each share partition on this broker whose members can acquire no new records, because
    share.partition.max.record.locks or the broker's memory limit is reached. Each comes with a
    message for the operator."""
    limit_of = cache(lambda group_id: leader.rules(group_id).limits.record_locks)
    size_min = (lambda group_id: 0) if leader.is_full else limit_of
    windows = [*[(led.key, led.partition) for led in leader], *leader.resting]
    # There may be tens of thousands, and nearly all are far from full.
    for key in [key for key, x in windows if x is not None and x.size >= size_min(key.group_id)]:
        if reason := reached_by(leader, key):
            yield key, reason


def exhausted(leader: ShareLeader) -> Iterator[tuple[ShareKey, str]]:
    """Yield each share partition on this broker that goes on retrying records which have used up
    their deliveries. They count as in flight, so enough of them stop all others. Each comes with a
    message for the operator."""
    limits_of = cache(lambda group_id: leader.rules(group_id).limits)
    for key, window in [*[(led.key, led.partition) for led in leader], *leader.resting]:
        if window is not None and (limits := limits_of(key.group_id)).retries_for_ever:
            if count := window.exhausted(limits.deliveries):
                text = (
                    f"{count:,} have failed at least {limits.deliveries} times, and at "
                    f"{limits.record_locks:,} the group gets no new ones; fix what fails, reject "
                    "them, or give the group a dead-letter topic"
                )
                yield key, text


def reached_by(leader: ShareLeader, key: ShareKey) -> str | None:
    """Return a message for the operator if the share partition `key` can deliver no new records,
    because share.partition.max.record.locks or the broker's memory limit is reached. The message
    names the limit and the remedy. Return None if neither is reached."""
    led = leader.find(key)
    window = leader.resting.find(key) if led is None else led.partition
    if window is None:
        return None
    limit = leader.rules(key.group_id).limits.record_locks
    if window.is_full(leader.reactor.now_us(), limit):
        return _of_full(window, limit)
    return _MEMORY if leader.is_full else None


def _of_full(window: SharePartition, limit: int) -> str:
    paused = window.size - window.locked - window.archiving
    return (
        f"share.partition.max.record.locks ({limit:,}) is reached, with {window.locked:,} records "
        f"locked, {paused:,} in backoff, and {window.archiving:,} that wait for their dead "
        "letters; fix what fails or hangs, or raise that setting of the group"
    )
