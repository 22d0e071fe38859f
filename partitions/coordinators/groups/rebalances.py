"""Describes why a group rebalances, and writes that to the broker's log."""

from __future__ import annotations

from collections import Counter
from enum import Enum
from typing import Final, NamedTuple, Protocol

import structlog

from raftlog.logs import LineLimit
from raftlog.seams import Reactor

log = structlog.get_logger()

GROUP_LINES_MAX: Final = 20
"""At most this many rebalances of one group are logged within 10 s."""
LINES_MAX: Final = 200
CHARACTERS_MAX: Final = 255
"""In the log line about a rebalance, ids (of the group, member or client) and the client's stated
reason are truncated to this length, because clients choose them."""


class RebalanceCause(Enum):
    """These are the reasons for which a rebalance begins. The values are the texts for the broker's
    log."""

    JOINED = "a member joined"
    JOINED_AGAIN = "the group's leader asked for it"
    RESTARTED = "a member restarted"
    LEFT = "a member left"
    SESSION_EXPIRED = "a member sent no heartbeat within its session timeout"
    NOT_SYNCED = "a member did not ask for its assignment within the rebalance timeout"
    NOT_REVOKED = "a member did not give up partitions within its rebalance timeout"
    SUBSCRIPTION = "a member changed its subscription or its assignor"
    METADATA = "a member joined again with another subscription or other partitions"
    TOPICS = "subscribed topics were created, deleted or given more partitions"
    SETTINGS = "a setting of the group changed"
    TOO_LARGE = "the group has more members than group.max.size"
    NOT_WRITTEN = "its assignment could not be written"
    CONVERTED = "it became a classic group"


class RebalancingClient(Protocol):
    """This identifies the client that caused a rebalance, for the broker's log. Both the member
    objects of classic groups and the subscriptions of other groups implement this interface."""

    @property
    def client_id(self) -> str: ...

    @property
    def client_host(self) -> str: ...


class Rebalance(NamedTuple):
    """This has the cause of a rebalance, and the member that triggered it, if one did."""

    cause: RebalanceCause
    member: str = ""
    client: RebalancingClient | None = None
    client_reason: str = ""
    """The client gave this reason in its JoinGroup or LeaveGroup request (KIP-800)."""


class RebalanceLog:
    """This logs one coordinator's rebalances, with a rate limit so that an unstable group cannot
    flood the log."""

    def __init__(self, reactor: Reactor) -> None:
        self._limit = LineLimit(reactor, GROUP_LINES_MAX, LINES_MAX, _sum_up)

    def write(self, group_id: str, kind: str, members: int, rebalance: Rebalance) -> None:
        """Log that a rebalance has begun, unless the rate limit is exceeded."""
        if not self._limit.may(group_id):
            return
        cause, member, client, reason = rebalance
        texts = {
            "member": member,
            "client_id": client.client_id if client else "",
            "client_host": client.client_host if client else "",
            "client_reason": reason,
        }
        log.info(
            "group rebalances",
            group=group_id[:CHARACTERS_MAX],
            type=kind,
            cause=cause.value,
            **{name: text[:CHARACTERS_MAX] for name, text in texts.items() if text},
            members=members,
        )


def _sum_up(left_out: Counter[str]) -> None:
    ((most, lines),) = left_out.most_common(1)
    log.warning(
        "lines about rebalances left out",
        lines=left_out.total(),
        most_from=most[:CHARACTERS_MAX],
        most_lines=lines,
    )
