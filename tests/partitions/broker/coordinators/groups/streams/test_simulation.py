"""Many histories of a streams group: members come, leave, are silent and lose answers; topics grow;
the coordinator is replaced by one that only has the committed records."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from partitions.broker.coordinators.groups.assigned import reconciliation
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, GroupEpoch
from partitions.broker.coordinators.groups.assigned.requests import JOINS, LEAVES, LEAVES_FOR_NOW
from partitions.broker.coordinators.groups.epochs import EPOCH_MAX
from partitions.broker.coordinators.groups.settings import StreamsGroupSettings
from partitions.broker.coordinators.groups.streams import group as streams_group
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.requests import StreamsAnswer, StreamsHeartbeat
from partitions.broker.coordinators.groups.streams.tasks import TaskRole, Tasks
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits.soak import first
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics
from tests.partitions.broker.coordinators.groups.streams.application import NO_TASKS, joining

SESSION_MS = 10_000
SETTINGS = StreamsGroupSettings(session_timeout_ms=SESSION_MS, initial_rebalance_delay_ms=1_000)
STEPS = 400
PROCESSES = 4
JOIN_AGAIN = (
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.UNRELEASED_INSTANCE_ID,
)


class Client:
    """A thread of an instance: it has the tasks that it was told, and says so when they change."""

    def __init__(self, name: str, random: Random, *, static: bool) -> None:
        self.member_id = name
        self.instance_id = name.partition("/")[0] if static else None
        self.process_id = str(random.randrange(PROCESSES))
        self.slow = random.random() < 0.3
        self.epoch = JOINS
        self.has: Tasks = NO_TASKS
        self.told: Tasks = NO_TASKS
        self.said: Tasks | None = None
        """What it last said that it has; None after an error."""
        self.heard_us = 0

    def request(self) -> StreamsHeartbeat:
        if self.epoch == JOINS:
            self.said = NO_TASKS
            joins = joining(self.member_id, process_id=self.process_id)
            return replace(joins, instance_id=self.instance_id)
        owned = None if self.has == self.said else self.has
        self.said = self.has
        return StreamsHeartbeat(self.member_id, self.epoch, self.instance_id, owned=owned)

    def stop(self) -> None:
        self.epoch, self.has, self.told, self.said = JOINS, NO_TASKS, NO_TASKS, None


class World:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now_us = 0
        self.topics = FakeTopics(lines=3)
        self.settings = replace(SETTINGS, assignment_interval_ms=lambda group: seed % 2 * 3000)
        self.group = StreamsGroup("g", self.settings)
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
        self.group = StreamsGroup("g", self.settings).restore(self.committed, self.now_us)
        if self.group.is_erased:
            self.group = StreamsGroup("g", self.settings)
        for client in self.clients:
            client.heard_us = self.now_us

    def heartbeat(self, client: Client) -> None:
        try:
            answer = self.group.heartbeat(self.now_us, client.request(), self.topics)
        except KafkaError as error:
            if error.code not in JOIN_AGAIN:
                raise
            client.stop()
            return
        assert isinstance(answer, StreamsAnswer)
        client.heard_us = self.now_us
        if not self.write() or self.random.random() < self.faults:
            client.said = None  # it got no answer
            return
        self.topics.set(**{topic.name: topic.partitions for topic in answer.missing})
        client.epoch = answer.epoch
        if answer.assigned not in (None, client.told):
            client.told = answer.assigned
            client.has = client.has & client.told if client.slow else client.told
        else:
            client.has = client.told

    def leave(self, client: Client) -> None:
        self.clients.remove(client)
        if client.epoch == JOINS:
            return
        epoch = LEAVES_FOR_NOW if client.instance_id else LEAVES
        try:
            request = StreamsHeartbeat(client.member_id, epoch, client.instance_id)
            self.group.leave(self.now_us, request)
        except KafkaError as error:
            if error.code not in JOIN_AGAIN:
                raise
        self.write()
        if client.instance_id:
            self.born += 1
            back = Client(f"{client.instance_id}/{self.born}", self.random, static=True)
            if self.random.random() < 0.8:  # else it runs on another machine now
                back.process_id = client.process_id
            self.clients.append(back)

    def step(self) -> None:
        chance = self.random.random()
        if chance < 0.04 and len(self.clients) < 8:
            self.born += 1
            is_static = self.random.random() < 0.3
            self.clients.append(Client(f"m{self.born}", self.random, static=is_static))
        elif chance < 0.06 and self.clients:
            self.leave(self.random.choice(self.clients))
        elif chance < 0.07 and self.clients:
            self.clients.remove(self.random.choice(self.clients))  # killed
        elif chance < 0.08:
            self.grow(self.random.randint(1, 9))
        elif chance < 0.09:
            copies = self.random.randint(0, 2)
            self.settings = replace(self.settings, standby_replicas=copies)
            self.replace_coordinator()
        elif self.clients:
            self.heartbeat(self.random.choice(self.clients))
        self.wait(self.random.randint(0, 500_000))

    def grow(self, size: int) -> None:
        """All topics have so many partitions, if they exist."""
        known = [name for name in ("lines", "words", "counts") if name in self.topics.ids]
        self.topics.set(**dict.fromkeys(known, size))

    def wait(self, duration_us: int) -> None:
        self.now_us += duration_us
        self.topics.time_ms = self.now_us // 1000
        for client in self.clients:
            if self.now_us - client.heard_us >= 1000 * SESSION_MS:
                client.stop()  # it knows that the others may have its tasks
        self.group.tick(self.now_us)
        self.write()

    def check_owners(self) -> None:
        tasks = [(client, work, number) for client in self.clients for work, number in client.has]
        active = Counter(
            (work, number) for _, work, number in tasks if work.role is TaskRole.ACTIVE
        )
        assert max(active.values(), default=0) <= 1, "a task is active twice"
        states = Counter((client.process_id, work[1], number) for client, work, number in tasks)
        assert max(states.values(), default=0) <= 1, "a process has a task twice"

    def check_end(self) -> None:
        """Without further changes every task is active, and has its copies in other processes."""
        self.faults = 0
        self.clients.append(Client("last", self.random, static=False))
        for _ in range(40):
            for client in list(self.clients):
                self.heartbeat(client)
                self.check_owners()
            self.wait(2_000_000)
        size = self.topics.size(self.topics.ids["lines"])
        copies = self.settings.standby_replicas
        copies = min(copies, len({client.process_id for client in self.clients}) - 1)
        found = Counter(work for client in self.clients for work, _ in client.has)
        wanted = {(TaskRole.ACTIVE, "0"): size, (TaskRole.ACTIVE, "1"): size}
        assert found == Counter({**wanted, (TaskRole.STANDBY, "1"): size * copies})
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


@pytest.mark.parametrize("seed", first(8, range(60)))
def test_a_history(seed: int) -> None:
    play(seed)


MISTAKES = {
    "members do not say what they have given up": (
        reconciliation,
        "_still_reads",
        lambda owned, revoked: False,
    ),
    "a process may have a task several times": (
        streams_group,
        "claims",
        lambda process_id, tasks: frozenset(tasks),
    ),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_noticed(mistake: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MISTAKES[mistake])
    with pytest.raises((AssertionError, KeyError)):
        for seed in range(100):
            play(seed)
