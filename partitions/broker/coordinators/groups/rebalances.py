"""Describes why a group rebalances, writes that to the broker's log, and remembers it."""

from collections import Counter
from enum import Enum
from typing import Final, NamedTuple, Protocol

import structlog

from raftlog.logs import LineLimit
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor

log = structlog.get_logger()

GROUP_LINES_MAX: Final = 20
"""At most this many rebalances of one group are logged within 10 s."""
LINES_MAX: Final = 200
CHARACTERS_MAX: Final = 255
"""In the log line about a rebalance, ids (of the group, member or client) and the client's stated
reason are truncated to this length, because clients choose them."""
MINUTE_US: Final = 60_000_000
RECENT_MINUTES: Final = 10
REMEMBERED_MAX: Final = 500
"""A coordinator remembers the rebalances of this many groups: those that have rebalanced last."""


class RebalanceCause(Enum):
    """Why a rebalance begins. The values are the texts for the broker's log."""

    JOINED = "a member joined"
    JOINED_AGAIN = "the group's leader asked for it"
    RESTARTED = "a member restarted"
    LEFT = "a member left"
    SESSION_EXPIRED = "a member sent no heartbeat within its session timeout"
    NOT_SYNCED = "a member did not ask for its assignment within the rebalance timeout"
    NOT_REJOINED = "a member did not join again within the rebalance timeout"
    NOT_REVOKED = "a member did not give up partitions within its rebalance timeout"
    SUBSCRIPTION = "a member changed its subscription or its assignor"
    METADATA = "a member joined again with another subscription or other partitions"
    TOPICS = "subscribed topics were created, deleted or given more partitions"
    SETTINGS = "a setting of the group changed"
    TOO_LARGE = "the group has more members than group.max.size"
    NOT_WRITTEN = "its assignment could not be written"
    CONVERTED = "it became a classic group"


class RebalancingClient(Protocol):
    """The client that caused a rebalance: a classic member, or another member's subscription."""

    @property
    def client_id(self) -> str: ...

    @property
    def client_host(self) -> str: ...


class Rebalance(NamedTuple):
    """The cause of a rebalance, and the member that triggered it, if one did."""

    cause: RebalanceCause
    member: str = ""
    client: RebalancingClient | None = None
    client_reason: str = ""
    """The reason in the client's JoinGroup or LeaveGroup request (KIP-800)."""
    is_under_way: bool = False
    """Whether the member was lost during a rebalance that had begun for another cause. A consumer
    that crashes is often back, and has begun one, before its former session expires."""


class PastRebalance(NamedTuple):
    """A rebalance as it is remembered, with its texts cut to CHARACTERS_MAX."""

    at_us: int
    cause: RebalanceCause
    member: str
    client_id: str
    client_host: str
    client_reason: str


_Counts = Counter[tuple[int, RebalanceCause, bool]]
"""By minute, cause and `is_under_way`."""


class RebalanceLog:
    """Logs one coordinator's rebalances, and counts them for `quorate group describe`.

    The lines are rate-limited, so that an unstable group cannot flood the log.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._limit = LineLimit(reactor, GROUP_LINES_MAX, LINES_MAX, _sum_up)
        self._recent: dict[str, tuple[int, _Counts, PastRebalance]] = {}
        """Since when each group's rebalances are counted, their numbers by minute, and the last
        one. The group that has rebalanced last comes last."""
        self._since_us = reactor.now_us()
        """A group that is not in `_recent` has not rebalanced since this time."""

    @only_reads
    def recent(
        self, group_id: str
    ) -> tuple[int, int, PastRebalance | None, Counter[RebalanceCause]]:
        """Return how often a group has rebalanced lately, within how many microseconds, its last
        rebalance, and how often each cause has occurred."""
        now_us = self._reactor.now_us()
        first = now_us // MINUTE_US - RECENT_MINUTES + 1
        since_us, counts, last = self._recent.get(group_id, (self._since_us, Counter(), None))
        count, causes = 0, Counter[RebalanceCause]()
        for (minute, cause, is_under_way), times in counts.items():
            if minute >= first:
                count += 0 if is_under_way else times
                causes[cause] += times
        return count, now_us - max(since_us, first * MINUTE_US), last, causes

    def forget(self, group_id: str) -> None:
        """Forget the rebalances of a deleted group."""
        self._recent.pop(group_id, None)

    def _remember(self, group_id: str, new: PastRebalance, is_under_way: bool) -> None:
        since_us, counts, last = self._recent.pop(group_id, (self._since_us, Counter(), new))
        minute = new.at_us // MINUTE_US
        counts[minute, new.cause, is_under_way] += 1
        for old in [key for key in counts if key[0] <= minute - RECENT_MINUTES]:
            del counts[old]
        self._recent[group_id] = since_us, counts, last if is_under_way else new
        if len(self._recent) > REMEMBERED_MAX:
            self._since_us = self._recent.pop(next(iter(self._recent)))[2].at_us

    def too_large(self, group_id: str, members: int, size: int) -> None:
        """Log that a classic group cannot finish its rebalance, because its record is refused."""
        if self._limit.may(group_id):
            log.error(
                "the subscriptions and assignments of a group are too large to store",
                group=group_id[:CHARACTERS_MAX],
                members=members,
                bytes=size,
                hint="raise max.message.bytes of __consumer_offsets; if that is larger already, "
                "delete unused groups",
            )

    def write(self, group_id: str, kind: str, members: int, rebalance: Rebalance) -> None:
        """Remember the cause of a rebalance, and log it unless the rate limit is exceeded."""
        cause, member, client, reason, is_under_way = rebalance
        given = {
            "member": member,
            "client_id": client.client_id if client else "",
            "client_host": client.client_host if client else "",
            "client_reason": reason,
        }
        texts = {name: text[:CHARACTERS_MAX] for name, text in given.items()}
        self._remember(
            group_id, PastRebalance(self._reactor.now_us(), cause, **texts), is_under_way
        )
        if not self._limit.may(group_id):
            return
        known = {name: text for name, text in texts.items() if text}
        group, why = group_id[:CHARACTERS_MAX], cause.value
        if is_under_way:
            log.info("member lost during a rebalance", group=group, cause=why, **known)
        else:
            log.info(
                "group rebalances", group=group, type=kind, cause=why, **known, members=members
            )


def _sum_up(left_out: Counter[str]) -> None:
    ((most, lines),) = left_out.most_common(1)
    log.warning(
        "lines about rebalances left out",
        lines=left_out.total(),
        most_from=most[:CHARACTERS_MAX],
        most_lines=lines,
    )
