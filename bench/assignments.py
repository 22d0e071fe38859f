"""A large consumer group of the new protocol: how soon it is stable, and what heartbeats cost."""

import time
from collections.abc import Iterable, Sequence

from bench.cluster import BenchCluster
from bench.frames import address, client_of, coordinator
from bench.table import say
from partitions.clients.kafka import Address
from partitions.clients.kafka.sockets import run
from partitions.protocol import wire

MEMBERS, PARTITIONS = 100, 1_000
GROUP = TOPIC = "assignments"
STABLE_S = 60.0
BEATS = 5_000
_VERSION = 1


class Member:
    """Sends heartbeats when it is told to, and gives up partitions at once."""

    def __init__(self, to: Address, name: str) -> None:
        self._client, self._to = client_of(to), to
        self._name = name
        self._epoch = 0
        self._news: Sequence[wire.consumer_group_heartbeat.TopicPartitions] | None = []
        self.due = 0.0
        self.read = 0
        """Number of its partitions."""

    def beat(self) -> None:
        """Send a heartbeat, and take the partitions that the answer assigns."""
        joins = self._epoch == 0
        body = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id=self._name,
            member_epoch=self._epoch,
            rebalance_timeout=60_000 if joins else -1,
            subscribed_topic_names=[TOPIC] if joins else None,
            topic_partitions=self._news,
        )
        answer = run(self._client.request(self._to, body, version=_VERSION))
        self._epoch, self._news = answer.member_epoch, None
        if answer.assignment is not None:
            self._news = answer.assignment.topic_partitions
            self.read = sum(len(topic.partitions) for topic in answer.assignment.topic_partitions)
        self.due = time.monotonic() + answer.heartbeat_interval / 1000


def bench_assignments(cluster: BenchCluster) -> None:
    """100 members share 1,000 partitions; then one more comes."""
    cluster.create_topic(TOPIC, PARTITIONS)
    to = coordinator(address(cluster.bootstrap), GROUP).address
    members = [Member(to, f"member-{number}") for number in range(MEMBERS)]
    say(f"{MEMBERS} members, {PARTITIONS} partitions", stable_s=_settle(members))
    members.append(Member(to, "one-more"))
    say("  one more joins", stable_s=_settle(members))
    before, begin = sum(cluster.cpu_seconds()), time.monotonic()
    for _ in range(BEATS):
        members[0].beat()
    took = time.monotonic() - begin
    used = sum(cluster.cpu_seconds()) - before
    say("heartbeats, one in flight", per_second=BEATS / took, broker_cpu_us=1e6 * used / BEATS)


def _settle(members: list[Member]) -> float:
    """Seconds until every member has its share."""
    begin = time.monotonic()
    while time.monotonic() < begin + STABLE_S:
        member = min(members, key=lambda each: each.due)
        time.sleep(max(0.0, member.due - time.monotonic()))
        member.beat()
        if _is_even(each.read for each in members):
            return time.monotonic() - begin
    raise SystemExit(f"not stable: {sorted(each.read for each in members)}")


def _is_even(sizes: Iterable[int]) -> bool:
    found = list(sizes)
    return sum(found) == PARTITIONS and max(found) - min(found) <= 1
