"""Many histories of a group: members come, leave, are silent and lose answers; topics grow; the
coordinator is replaced by one that only has the committed records."""

from dataclasses import replace
from random import Random

import pytest

from partitions.broker.coordinators.groups.assigned import reconciliation
from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    Assignment,
    AssignmentPosition,
)
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, GroupEpoch
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES,
    LEAVES_FOR_NOW,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.classic.consumer_metadata import decode_assignment
from partitions.broker.coordinators.groups.classic.messages import (
    HeartbeatRequest,
    JoinRequest,
    SyncRequest,
)
from partitions.broker.coordinators.groups.consumer import classic_members
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.epochs import EPOCH_MAX
from partitions.broker.coordinators.groups.settings import ConsumerGroupSettings
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits.soak import first
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics

SESSION_MS = 10_000
SETTINGS = ConsumerGroupSettings(session_timeout_ms=SESSION_MS)
STEPS = 400
PATTERNS = (None, None, None, "a.*", "[bc]")
JOIN_AGAIN = (
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.UNRELEASED_INSTANCE_ID,
)


class Client:
    """A member: it reads what it was told to, and says in full what it reads after every error.

    Some are like librdkafka: they go on as before after a lost answer, without a full heartbeat.
    """

    def __init__(self, name: str, random: Random, *, static: bool) -> None:
        self.member_id = name
        self.instance_id = name.partition("/")[0] if static else None
        self.topics = tuple(random.sample("abc", random.randint(1, 3)))
        self.pattern = random.choice(PATTERNS)
        self.slow = random.random() < 0.3
        self.is_terse = random.random() < 0.5
        self.epoch = JOINS
        self.reads: Assignment = NOTHING
        self.told: Assignment = NOTHING
        self.said: Assignment | None = None
        """What it last said that it reads; None if it has got an assignment since."""
        self.says_all = True
        self.heard_us = 0

    def request(self) -> MemberHeartbeat:
        owned = NOTHING if self.epoch == JOINS else self.reads
        changes = {"topics": self.topics, "pattern": self.pattern or "", "owned": owned}
        if not self.says_all:
            changes = {"owned": owned} if owned != self.said else {}
        self.said = owned
        timeout_ms = 5 * SESSION_MS if self.says_all else -1
        return MemberHeartbeat(
            self.member_id,
            self.epoch,
            self.instance_id,
            rebalance_timeout_ms=timeout_ms,
            **changes,  # type: ignore[arg-type]
        )

    def stop(self) -> None:
        self.epoch, self.reads, self.told, self.says_all = JOINS, NOTHING, NOTHING, True


class ClassicClient(Client):
    """A member of the classic protocol. A cooperative one goes on reading while it joins."""

    def __init__(self, name: str, random: Random) -> None:
        super().__init__(name, random, static=False)
        self.member_id = self.name = name
        self.pattern = None
        self.cooperative = random.random() < 0.5
        self.waits_for_sync = False

    def stop(self) -> None:
        super().stop()
        self.waits_for_sync = False

    def beat(self, world: World) -> None:
        if self.epoch == JOINS:
            self.join(world)
        elif self.waits_for_sync:
            self.sync(world)
        else:
            request = HeartbeatRequest(self.member_id, self.epoch)
            self.heard(world, classic_members.heartbeat(world.group, world.now_us, request))

    def heard(self, world: World, error: ErrorCode) -> None:
        self.heard_us = world.now_us
        if error is ErrorCode.REBALANCE_IN_PROGRESS:
            self.epoch = JOINS
        elif error is not ErrorCode.NONE:
            self.stop()

    def join(self, world: World) -> None:
        if not self.cooperative:
            self.reads = NOTHING
        names = {topic_id: name for name, topic_id in world.topics.ids.items()}
        types = wire.consumer_protocol_subscription
        owned = [
            types.TopicPartition(topic=names[topic_id], partitions=[number])
            for topic_id, number in self.reads
        ]
        said = types.ConsumerProtocolSubscription(topics=self.topics, owned_partitions=owned)
        data = b"\0\1" + wire.encode_data(said, 1)
        request = JoinRequest(
            self.member_id, "", None, "", "", SESSION_MS, 5 * SESSION_MS, "consumer", (("p", data),)
        )
        answer = classic_members.join(world.group, world.now_us, self, request, world.topics)
        self.heard_us = world.now_us
        if world.write() and world.random.random() >= world.faults:
            self.epoch, self.waits_for_sync = answer.generation_id, True

    def sync(self, world: World) -> None:
        names = {topic_id: name for name, topic_id in world.topics.ids.items()}
        request = SyncRequest(self.epoch, self.member_id)
        answer = classic_members.sync(world.group, world.now_us, self, request, names.get)
        self.waits_for_sync = False
        self.heard(world, answer.error)
        if answer.error is ErrorCode.NONE:
            found = decode_assignment(answer.assignment)
            self.reads = frozenset([(world.topics.ids[name], n) for name, n in found])


class World:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now_us = 0
        self.topics = FakeTopics(a=3, b=5)
        self.settings = replace(SETTINGS, assignment_interval_ms=lambda group: seed % 2 * 5000)
        self.group = ConsumerGroup("g", self.settings)
        self.committed: dict[ConsumerKey, bytes] = {}
        self.clients: list[Client] = []
        self.born = 0
        self.faults = 0.05

    def commit(self, changes: list[StateChange]) -> None:
        for key, value in changes:
            self.committed.pop(key, None)
            if value is not None:
                self.committed[key] = value

    def write(self) -> bool:
        """Most writes succeed. A refused one may be in the log in part."""
        changes = self.group.changes()
        if self.random.random() >= self.faults:
            self.commit(changes)
            return True
        if self.random.random() < 0.5:
            self.group.write_again(changes)
        else:
            self.commit(changes[: self.random.randint(0, len(changes))])
            self.replace_coordinator()
        return False

    def age(self) -> None:
        """Leave the group only one more epoch, before they start again."""
        self.group._epoch = GroupEpoch(EPOCH_MAX, self.group._epoch.topics_hash)
        self.group._change(self.group.layout.group)

    def replace_coordinator(self) -> None:
        self.group = ConsumerGroup("g", self.settings).restore(self.committed, self.now_us)
        for client in self.clients:
            client.heard_us = self.now_us

    def heartbeat(self, client: Client) -> None:
        if isinstance(client, ClassicClient):
            client.beat(self)
            return
        said = client.said
        try:
            answer = self.group.heartbeat(self.now_us, client.request(), self.topics)
        except KafkaError as error:
            if error.code not in JOIN_AGAIN:
                raise
            client.stop()
            return
        client.heard_us = self.now_us
        if not self.write():
            client.says_all = True
            return
        if self.random.random() < 4 * self.faults:  # it got no answer
            client.says_all |= not client.is_terse
            client.said = said
            return
        client.epoch, client.says_all = answer.epoch, False
        if answer.assigned not in (None, client.told):
            client.told, client.said = answer.assigned, None
            client.reads = client.reads & client.told if client.slow else client.told
        else:
            client.reads = client.told

    def leave(self, client: Client) -> None:
        self.clients.remove(client)
        if client.epoch == JOINS:
            return
        epoch = LEAVES_FOR_NOW if client.instance_id else LEAVES
        try:
            request = MemberHeartbeat(client.member_id, epoch, client.instance_id)
            self.group.leave(self.now_us, request)
        except KafkaError as error:
            if error.code not in JOIN_AGAIN:
                raise
        self.write()
        if client.instance_id:
            self.born += 1
            back = Client(f"{client.instance_id}/{self.born}", self.random, static=True)
            back.topics, back.pattern = client.topics, client.pattern
            self.clients.append(back)

    def new_client(self) -> Client:
        if self.random.random() < 0.3:
            return ClassicClient(f"m{self.born}", self.random)
        return Client(f"m{self.born}", self.random, static=self.random.random() < 0.3)

    def step(self) -> None:
        chance = self.random.random()
        if chance < 0.04 and len(self.clients) < 8:
            self.born += 1
            self.clients.append(self.new_client())
        elif chance < 0.06 and self.clients:
            self.leave(self.random.choice(self.clients))
        elif chance < 0.07 and self.clients:
            self.clients.remove(self.random.choice(self.clients))  # killed
        elif chance < 0.08:
            self.topics.set(**{self.random.choice("abc"): self.random.randint(1, 9)})
        elif chance < 0.09:
            self.replace_coordinator()
        elif self.clients:
            self.heartbeat(self.random.choice(self.clients))
        self.wait(self.random.randint(0, 500_000))

    def wait(self, duration_us: int) -> None:
        self.now_us += duration_us
        self.topics.time_ms = self.now_us // 1000
        for client in self.clients:
            if self.now_us - client.heard_us >= 1000 * SESSION_MS:
                client.stop()  # it knows that the others may have its partitions
        self.group.tick(self.now_us)
        self.write()

    def check_owners(self) -> None:
        read = [place for client in self.clients for place in client.reads]
        assert len(read) == len(set(read)), "two members read the same partition"

    def check_end(self) -> None:
        """Without further changes, every partition of a subscribed topic has a reader."""
        self.faults = 0
        self.clients.append(Client("last", self.random, static=False))  # notices new partitions
        for _ in range(40):
            for client in list(self.clients):
                self.heartbeat(client)
                self.check_owners()
            self.wait(2_000_000)
        subscribed = self.group.topics & self.topics.ids.keys()
        ids = [self.topics.ids[name] for name in subscribed]
        everything = {(each, n) for each in ids for n in range(self.topics.size(each))}
        assert {place for client in self.clients for place in client.reads} == everything
        assert len(self.group.members) == len(self.clients)


def play(seed: int) -> None:
    world = World(seed)
    for step in range(STEPS):
        if seed % 3 == 0 and step == STEPS // 2 and world.group.members:
            world.age()
        world.step()
        world.check_owners()
    world.check_end()
    assert world.group.state == "Stable"


@pytest.mark.parametrize("seed", first(20, range(60)))
def test_a_history(seed: int) -> None:
    play(seed)


def restart_without_members(group: ConsumerGroup) -> None:
    group._target_epoch = 1
    for member in list(group.members.values())[:-1]:
        group._drop(member)


MISTAKES = {
    "an assignment is sent only once": (ConsumerGroup, "has_confirmed", lambda *_: True),
    "fenced members lose their partitions at once": (
        ConsumerGroup,
        "_restart_epochs",
        restart_without_members,
    ),
    "members do not say what they have given up": (
        reconciliation,
        "_still_reads",
        lambda owned, revoked: False,
    ),
    "partitions are free as soon as they are asked for": (
        AssignmentPosition,
        "held",
        property(lambda position: position.assigned),
    ),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_noticed(mistake: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MISTAKES[mistake])
    with pytest.raises((AssertionError, KeyError)):
        for seed in range(100):
            play(seed)
