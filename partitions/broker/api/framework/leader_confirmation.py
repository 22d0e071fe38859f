"""Confirms, before a read, the leaders that have not heard from a majority lately.

Such a leader may have been deposed without noticing, because it was partitioned or paused. A client
that comes from the next leader would see the high watermark go back. `Partitions.unheard` finds
these replicas by the clock, and costs nothing during normal operation.

If there are few such replicas, each asks its voters. If there are many, they first wait for the
heartbeats between the brokers, which prove the same for all of them. Heartbeats are usually late
because a broker is busy, and messages for hundreds of partitions in each request would keep them
late for good.
"""

from collections.abc import Callable
from functools import partial

from partitions.broker.api.framework.services import Partitions
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.seams import Reactor
from raftlog.thresholds import threshold

CONFIRMED_AT_ONCE_MAX = threshold(64, tiny=(4,))
HEARTBEATS_US, LOOK_US = 1_000_000, 50_000
"""If a read needs the leadership of more than `CONFIRMED_AT_ONCE_MAX` partitions confirmed, it
first waits up to `HEARTBEATS_US` for the regular heartbeats between brokers, which confirm all of
them at once. It checks for those every `LOOK_US`."""


def confirm(
    reactor: Reactor,
    partitions: Partitions,
    replicas: list[Replica],
    on_done: Callable[[set[int]], None],
) -> None:
    """Check with a majority of each Raft group that `replicas` still lead.

    `on_done` runs once, later, with the ids of the groups for which that failed. A leader that gets
    no replies gives up after an election timeout.
    """
    if len(replicas) <= CONFIRMED_AT_ONCE_MAX:
        _ask_voters(replicas, set(), on_done)
    else:
        until_us = reactor.now_us() + HEARTBEATS_US
        _await_heartbeats(reactor, partitions, replicas, until_us, on_done)


def _await_heartbeats(
    reactor: Reactor,
    partitions: Partitions,
    replicas: list[Replica],
    until_us: int,
    on_done: Callable[[set[int]], None],
) -> None:
    def look() -> None:
        now_us = reactor.now_us()
        led = {replica.group: replica for replica in replicas if replica.is_leader}
        unheard = partitions.unheard(led, now_us)
        if len(unheard) > CONFIRMED_AT_ONCE_MAX and now_us < until_us:
            _await_heartbeats(reactor, partitions, replicas, until_us, on_done)
            return
        lost = {replica.group for replica in replicas if not replica.is_leader}
        if unheard:
            _ask_voters([led[group] for group in unheard], lost, on_done)
        else:
            on_done(lost)

    reactor.call_at(reactor.now_us() + LOOK_US, look)


def _ask_voters(
    replicas: list[Replica], lost: set[int], on_done: Callable[[set[int]], None]
) -> None:
    missing = len(replicas)

    def answered(group: int, leads: bool) -> None:
        nonlocal missing
        missing -= 1
        if not leads:
            lost.add(group)
        if not missing:
            on_done(lost)

    for replica in replicas:
        replica.confirm(partial(answered, replica.group))


def not_confirmed() -> KafkaError:
    return KafkaError(
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        "a majority of the replicas does not confirm that this broker leads; refresh the metadata",
    )
