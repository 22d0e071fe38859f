"""Classic groups: members come and go, and in each state of the group it is asked all sorts."""

import struct
from dataclasses import dataclass, field
from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families.choices import LONG_MS, coin, mostly
from tests.interop.comparison.families.groups import committed_offsets as offsets
from tests.interop.comparison.run import Family


def subscription(topics: list[Topic], data: bytes = b"") -> bytes:
    """A consumer's metadata in version 0."""
    names = b"".join(struct.pack(">h", len(each.name)) + each.name.encode() for each in topics)
    return struct.pack(">hi", 0, len(topics)) + names + struct.pack(">i", len(data)) + data


def assignment(topic: Topic) -> bytes:
    """All partitions, as a leader of consumers assigns them in version 0."""
    name, count = topic.name.encode(), topic.partitions
    return struct.pack(
        f">hih{len(name)}si{count}ii", 0, 1, len(name), name, count, *range(count), -1
    )


@dataclass
class Member:
    client: Client
    instance: str | None
    protocols: list[dict] = field(default_factory=list)
    id: str = ""

    def version(self, api: ApiKey, first_static: int) -> int:
        return self.client.version(api, first_static if self.instance else 0)


class Group:
    """The first member leads. It leaves only when its successor is certain."""

    def __init__(self, random: Random, client: Client) -> None:
        self.random, self.client = random, client
        self.id = client.name("g")
        self.type = mostly(random, "consumer", "connect", share=0.25)
        self.topics = [client.topic("a", 2), client.topic("b"), offsets.missing_topic(client)]
        self.members: list[Member] = []
        self.generation = 0
        self.protocol = None
        self.former = ["somebody"]
        self.added = 0

    # --- changes

    def change(self) -> None:
        random, members = self.random, self.members
        steps = [self.add] * 2 if len(members) < 3 else []
        if members:
            steps += [self.leave, self.resubscribe, self.rejoin]
        if any(each.instance for each in members):
            steps += [self.restart] * 2
        random.choice(steps)()

    def add(self) -> None:
        self.added += 1
        instance = mostly(self.random, None, f"instance-{self.added}", share=0.4)
        member = Member(self.client.another(f"member-{self.added}"), instance, self._protocols())
        version = member.version(ApiKey.JOIN_GROUP, 5)
        if version >= 4 and not instance:
            member.id = self._join(member, version)().member_id
            self.probe()
        self.members.append(member)
        self.rebalance(member, version)

    def resubscribe(self) -> None:
        member = self.random.choice(self.members)
        member.protocols = self._protocols()
        self.rebalance(member)

    def rejoin(self) -> None:
        """Without changes: only the leader starts a rebalance."""
        member = self.random.choice(self.members)
        if member is self.members[0]:
            self.rebalance(member)
        else:
            self._join(member)()

    def restart(self) -> None:
        member = self.random.choice([each for each in self.members if each.instance])
        self.former.append(member.id)
        member.id = ""
        member.id = self._join(member)().member_id
        self._sync(member)()

    def leave(self) -> None:
        random = self.random
        member = random.choice(self.members[1:] if len(self.members) > 2 else self.members)
        named = mostly(random, member.id, "", share=0.4) if member.instance else member.id
        leaving = [{"member_id": named, "group_instance_id": member.instance, "reason": "done"}]
        leaving += mostly(random, [], [{"member_id": "somebody"}], leaving)
        self.client.call(ApiKey.LEAVE_GROUP, group_id=self.id, member_id=member.id, members=leaving)
        self.members.remove(member)
        self.former.append(member.id)
        if self.members:
            self.rebalance(None)
        else:
            self.generation += 1

    def rebalance(self, first: Member | None, version: int | None = None) -> None:
        joins = {id(first): self._join(first, version)} if first else {}
        if len(joins) < len(self.members):
            self.client.ask(ApiKey.DESCRIBE_GROUPS, until=self._is_preparing, groups=[self.id])
            self.probe(preparing=True)
        for member in self.members:
            if member is not first:
                joins[id(member)] = self._join(member)
        for member in reversed(self.members):
            joined = joins[id(member)]()
            member.id, self.generation = joined.member_id, joined.generation_id
            self.protocol = joined.protocol_name
        self.probe(completing=True)
        early = [self._sync(each) for each in self.members[1:] if coin(self.random)]
        for wait in (self._sync(self.members[0]), *early):
            wait()
        for member in self.members[1:]:
            self._sync(member)()

    def _is_preparing(self, response) -> bool:
        return response.groups[0].group_state == "PreparingRebalance"

    def _protocols(self) -> list[dict]:
        """All prefer the same one: Kafka breaks a tie of votes by the order of a hash table."""
        metadata = subscription(self.topics[: self.random.randint(1, 2)], self.random.randbytes(4))
        names = self.random.choice([["range", "sticky"], ["range", "sticky"], ["sticky"]])
        return [{"name": name, "metadata": metadata + name.encode()} for name in names]

    def _joining(self, member: Member) -> dict:
        return {
            "group_id": self.id,
            "session_timeout": LONG_MS,
            "rebalance_timeout": LONG_MS,
            "member_id": member.id,
            "group_instance_id": member.instance,
            "protocol_type": self.type,
            "protocols": member.protocols,
            "reason": mostly(self.random, None, "", "a reason"),
        }

    def _join(self, member: Member, version: int | None = None):
        version = member.version(ApiKey.JOIN_GROUP, 5) if version is None else version
        return member.client.start(ApiKey.JOIN_GROUP, version, **self._joining(member))

    def _sync(self, member: Member):
        random = self.random
        assigned = [each.id for each in self.members if random.random() < 0.8] + ["somebody"]
        return member.client.start(
            ApiKey.SYNC_GROUP,
            member.version(ApiKey.SYNC_GROUP, 3),
            group_id=self.id,
            generation_id=self.generation,
            member_id=member.id,
            group_instance_id=member.instance,
            protocol_type=self.type,
            protocol_name=self.protocol,
            assignments=[
                {"member_id": each, "assignment": random.randbytes(3)} for each in assigned
            ],
        )

    # --- requests that leave the members as they are

    def probe(self, *, preparing: bool = False, completing: bool = False) -> None:
        random, client = self.random, self.client
        steps = [self._heartbeat, self._commit, self._bad_join, self._bad_leave, self._describe]
        # Of the second topic, Kafka only learns with the next generation who subscribes to it.
        deleted = self.topics[::2] if preparing else self.topics
        steps += [
            lambda: offsets.fetch(random, client, self.id, self.topics),
            lambda: offsets.delete(random, client, self.id, deleted),
            lambda: offsets.list_groups(random, client),
            lambda: self._stray_sync(completing),
        ]
        if self.members:
            steps.append(lambda: client.call(ApiKey.DELETE_GROUPS, groups_names=[self.id]))
        for _ in range(random.randint(0, 3)):
            random.choice(steps)()

    def _somebody(self) -> tuple[dict, int]:
        """A member, often with something wrong, and its generation."""
        random = self.random
        member = random.choice(
            [each for each in self.members if each.id] or [Member(self.client, None)]
        )
        instances = [each.instance for each in self.members]
        who = {
            "member_id": mostly(random, member.id, "", *self.former, share=0.25),
            "group_instance_id": mostly(random, member.instance, None, "other", *instances),
        }
        return who, mostly(random, self.generation, -1, 0, self.generation + 1, share=0.25)

    def _heartbeat(self) -> None:
        who, generation = self._somebody()
        group = mostly(self.random, self.id, "", self.client.name("no"))
        self.client.call(ApiKey.HEARTBEAT, group_id=group, generation_id=generation, **who)

    def _commit(self) -> None:
        who, generation = self._somebody()
        who["generation_id_or_member_epoch"] = generation
        offsets.commit(self.random, self.client, self.id, self.topics, **who)

    def _stray_sync(self, would_wait: bool) -> None:
        who, generation = self._somebody()
        self.client.call(
            ApiKey.SYNC_GROUP,
            group_id=mostly(self.random, self.id, "", self.client.name("no")),
            generation_id=self.generation + 1 if would_wait else generation,
            protocol_type=mostly(self.random, self.type, None, "other"),
            protocol_name=mostly(self.random, self.protocol, None, "other"),
            **who,
        )

    def _bad_join(self) -> None:
        faults = [
            {"group_id": ""},
            {"group_id": self.client.name("no"), "member_id": "somebody"},
            {"session_timeout": self.random.choice([-1, 0, 5999, 1_800_001])},
            {"member_id": self.random.choice(self.former)},
            {"protocol_type": ""},
            {"protocols": []},
        ]
        if self.members:
            faults += [{"protocol_type": "other"}, {"protocols": [{"name": "other"}]}]
        request = self._joining(Member(self.client, None, self._protocols()))
        for _ in range(mostly(self.random, 1, 2)):
            request |= self.random.choice(faults)
        self.client.call(ApiKey.JOIN_GROUP, **request)

    def _bad_leave(self) -> None:
        random = self.random
        instance = random.choice([None, "other", *[each.instance for each in self.members]])
        who = {"member_id": random.choice(self.former), "group_instance_id": instance}
        self.client.call(
            ApiKey.LEAVE_GROUP,
            group_id=mostly(random, self.id, "", self.client.name("no")),
            member_id=who["member_id"],
            members=mostly(random, [who], [], [{"member_id": ""}]),
        )

    def _describe(self) -> None:
        if all(each.id for each in self.members):
            offsets.describe_as_any_kind(self.random, self.client, self.id)


def members_come_and_go(random: Random, client: Client) -> None:
    group = Group(random, client)
    for _ in range(5):
        group.change()
        group.probe()
    while group.members:
        group.leave()
    group.probe()
    client.call(ApiKey.DELETE_GROUPS, groups_names=[group.id])
    offsets.describe_as_any_kind(random, client, group.id)


FAMILY = Family(
    "classic_groups",
    [members_come_and_go],
    [
        *(ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP),
        *(ApiKey.DESCRIBE_GROUPS, ApiKey.LIST_GROUPS, ApiKey.DELETE_GROUPS),
    ],
    seeds=150,
)
