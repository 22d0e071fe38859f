"""Members of consumer, share and streams groups that often join again with their id and epoch 0.

Clients do that when they have lost their partitions. Such a member is never fenced, and after the
faults it gets all partitions back.
"""

from __future__ import annotations

from contextlib import closing, suppress
from functools import partial
from random import Random
from typing import Any, Final

from jepsen.clients.client import Failed
from jepsen.clients.connection import BROKEN, Refused, with_any
from jepsen.clients.members import Group, coordinator
from jepsen.simulated.client import PARTITIONS, PLACES, TOPIC
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.network import SimNetwork, addresses
from partitions import wire
from partitions.errors import ErrorCode
from partitions.testing.copies import Violation
from partitions.wire import ApiKey

KINDS: Final = {
    "consumer": (ApiKey.CONSUMER_GROUP_HEARTBEAT, 1),
    "share": (ApiKey.SHARE_GROUP_HEARTBEAT, 1),
    "streams": (ApiKey.STREAMS_GROUP_HEARTBEAT, 0),
}
"""The heartbeat of each kind of group, and its version."""
REJOINS: Final = 0.3
"""The probability that a member joins again without being told to."""
PAUSE_S: Final = 0.1
PATIENCE_S: Final = 10
"""For the partitions after the faults: far less than a session."""
JOIN_AGAIN: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID)


async def rejoin(context: SimulatedContext, random: Random) -> None:
    """A background task: a group of each kind, with one such member."""
    tasks = [context.cluster.spawn(_stay(context, kind, Random(random.random()))) for kind in KINDS]
    for task in tasks:
        await task


async def _stay(context: SimulatedContext, kind: str, random: Random) -> None:
    cluster = context.cluster
    group = Group(f"rejoining-{kind}", SimNetwork(cluster), addresses(cluster, 1), PLACES)
    member, guest = _Member(group, kind, "member"), _Member(group, kind, "guest")
    while not context.healed:
        await context.pause(PAUSE_S)
        if random.random() < REJOINS:
            member.epoch = 0
        await member.beat()
        await guest.beat(-1 if random.random() < 0.5 else 0)  # the group's epoch rises
    member.epoch, member.partitions = 0, set()
    for _ in range(int(PATIENCE_S / PAUSE_S)):
        await guest.beat(-1)
        await member.beat()
        if member.partitions == set(range(PARTITIONS)):
            return
        await context.pause(PAUSE_S)
    raise Violation(f"the only member of a {kind} group has partitions {sorted(member.partitions)}")


class _Member:
    """It gives up its partitions with every heartbeat, and says so."""

    def __init__(self, group: Group, kind: str, name: str) -> None:
        self.epoch = 0
        self.partitions: set[int] = set()
        """What it was told last."""
        self._group = group
        self._kind = kind
        self._name = name

    async def beat(self, epoch: int | None = None) -> None:
        """One attempt, with its own epoch unless another is given."""
        epoch = self.epoch if epoch is None else epoch
        with suppress(Failed, Refused, *BROKEN):
            finding = partial(coordinator, self._group)
            with closing(await with_any(self._group.brokers, finding)) as connection:
                answer = await connection.exchange(*KINDS[self._kind], self._request(epoch))
            self._heard(epoch, answer)

    def _heard(self, epoch: int, answer: Any) -> None:
        if answer.error_code in JOIN_AGAIN:
            if epoch == 0:
                error = ErrorCode(answer.error_code).name
                raise Violation(f"a member of a {self._kind} group joins, and gets {error}")
            self.epoch = 0
        elif not answer.error_code:
            self.epoch = answer.member_epoch
            if self._kind == "streams":
                told = answer.active_tasks
            else:
                told = answer.assignment and answer.assignment.topic_partitions
            if told is not None:
                self.partitions = {number for each in told for number in each.partitions}

    def _request(self, epoch: int) -> Any:
        m = wire.messages(KINDS[self._kind][0])
        said = {"group_id": self._group.name, "member_id": self._name, "member_epoch": epoch}
        if self._kind == "share":
            return m.ShareGroupHeartbeatRequest(**said, subscribed_topic_names=[TOPIC])
        said["rebalance_timeout"] = 60_000
        if self._kind == "consumer":
            return m.ConsumerGroupHeartbeatRequest(
                **said, subscribed_topic_names=[TOPIC], topic_partitions=[]
            )
        parts = [m.Subtopology(subtopology_id="0", source_topics=[TOPIC])]
        return m.StreamsGroupHeartbeatRequest(
            **said,
            **{name: [] for name in ("active_tasks", "standby_tasks", "warmup_tasks")},
            **dict.fromkeys(("user_endpoint", "client_tags", "task_offsets", "task_end_offsets")),
            process_id=self._name,
            topology=None if epoch else m.Topology(epoch=0, subtopologies=parts),
        )
