"""Requests the compaction of a topic, and watches the progress of its replicas."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TypedDict

from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError, NodeDestination, compaction
from partitions.clients.tools.admin.configs import TOPIC, ConfigOwner, describe
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

LOOK_S = 0.5
SETTLE_S = 2.0
"""After requesting a compaction, `quorate topic compact` keeps waiting for at least this many
seconds even if replicas report errors, because those may be left over from an earlier
compaction."""
DISABLED = "log.cleaner.enable is false on this broker"
NOT_RUNNING = "unknown: this broker is not running"
_Told = Sequence[wire.describe_compaction.CompactedReplica] | str
"""Querying one broker gives the compaction states of its replicas, or else a message that says why
these are unknown."""


class CompactionRow(TypedDict):
    """One replica, as `quorate topic compact` prints it."""

    topic: str
    partition: int
    broker: int
    dirty_ratio: float | None
    compacted: str | None
    error: str | None


@dataclass
class ReplicaState:
    """The compaction state of one replica."""

    topic: str
    partition: int
    broker: int
    dirty_ratio: float | None = None
    """The fraction of the bytes that were never compacted; None if unknown."""
    compacted: str | None = None
    """When the last compaction ended, in ISO format; None if none has since the broker started."""
    requested_ms: int = 0
    """A user's request to compact a topic is identified by its timestamp. This is the timestamp of
    the latest request that the replica has carried out."""
    error: str | None = None
    """Why the replica cannot be compacted, or why its state is unknown."""

    def take(self, told: wire.describe_compaction.CompactedReplica) -> None:
        """Update this replica's dirty ratio, time of last compaction and error from `told`, its
        broker's DescribeCompaction response."""
        self.dirty_ratio = round(told.dirty_ratio, 3)
        self.requested_ms, self.error = told.completed_time, told.failure
        if told.ended_time:
            ended = datetime.fromtimestamp(told.ended_time / 1000, UTC)
            self.compacted = ended.isoformat(timespec="seconds")

    def row(self) -> CompactionRow:
        """Return this replica's compaction state as a row for `quorate topic compact` to print."""
        return {
            "topic": self.topic,
            "partition": self.partition,
            "broker": self.broker,
            "dirty_ratio": self.dirty_ratio,
            "compacted": self.compacted,
            "error": self.error,
        }


class CompactionWatch:
    """Polls the brokers for the compaction state of a topic's replicas."""

    def __init__(self, client: Client, topic: str, replicas: Sequence[tuple[int, int]]) -> None:
        """Prepare to poll how far the replicas of `topic` are compacted. `replicas` has a
        (partition, broker) pair for each."""
        self._client, self._topic, self._replicas = client, topic, replicas

    async def look(self) -> list[ReplicaState]:
        """Query the brokers, and return the current state of every replica."""
        states = [ReplicaState(self._topic, *where) for where in self._replicas]
        running = await self._client.brokers()
        for broker in sorted({each.broker for each in states}):
            mine = {each.partition: each for each in states if each.broker == broker}
            told = await self._ask(broker) if broker in running else NOT_RUNNING
            if isinstance(told, str):
                for state in mine.values():
                    state.error = told
                continue
            for each in told:
                if each.partition in mine:
                    mine[each.partition].take(each)
        return states

    async def _ask(self, broker: int) -> _Told:
        try:
            told = await compaction.replicas(self._client, NodeDestination(broker), self._topic)
        except ClientError as error:
            if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            is_off = error.code is ErrorCode.POLICY_VIOLATION
            return error.reason if is_off else f"unknown: {error}"
        return "unknown: this broker is not quorate" if told is None else told

    async def wait(self, requested_ms: int, wait_s: float) -> list[ReplicaState]:
        """Poll until every replica has failed, or has done the compaction that was requested at the
        timestamp `requested_ms`, but for at most `wait_s`. Show the user the progress, and return
        the replicas' last states."""
        network = self._client.network
        began, told = network.now_s(), -1
        while True:
            states = await self.look()
            left = [each for each in states if each.requested_ms < requested_ms]
            if len(left) != told:
                told = len(left)
                note(f"quorate: {len(states) - told} of {len(states)} replicas are compacted")
            took_s = network.now_s() - began
            hopeless = took_s >= SETTLE_S and all(each.error for each in left)
            if not left or hopeless or took_s >= wait_s:
                return states
            await network.sleep(LOOK_S)


async def request(client: Client, topic: str, states: Sequence[ReplicaState]) -> int:
    """Request all brokers to compact a topic, and return the request's timestamp.

    The timestamp is later than every completed request in `states`, even if the local clock is
    behind.
    """
    owner = ConfigOwner(TOPIC, topic)
    policy = {row["name"]: row["value"] for row in await describe(client, owner)}["cleanup.policy"]
    if "compact" not in str(policy):
        raise Failed(
            f"topic {topic} is not compacted: its cleanup.policy is {policy}. "
            f"{hint('quorate topic alter', topic, options='--config cleanup.policy=compact')} "
            "changes that"
        )
    latest = max([each.requested_ms for each in states], default=0)
    return await compaction.request(client, topic, latest)
