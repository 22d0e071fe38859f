"""Groups of the protocol `consumer` (KIP-848)."""

from dataclasses import dataclass, field
from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families.choices import LONG_MS, TIMEOUT_MS, coin, mostly, some
from tests.interop.comparison.families.groups import committed_offsets as offsets
from tests.interop.comparison.families.groups.classic_groups import assignment, subscription
from tests.interop.comparison.run import Family

JOINS, LEAVES, LEAVES_FOR_NOW = 0, -1, -2
HEARTBEAT = ApiKey.CONSUMER_GROUP_HEARTBEAT


@dataclass
class Member:
    id: str
    instance: str | None = None
    epoch: int = JOINS
    owned: list[dict] = field(default_factory=list)


class Group:
    """`shares`: several members share the partitions. Which ones each gets is the assignor's
    choice, so only their numbers are compared."""

    def __init__(self, random: Random, client: Client, topics: list[Topic], shares: bool) -> None:
        self.random, self.client, self.topics, self.shares = random, client, topics, shares
        self.id = client.name("g")
        self.members: list[Member] = []
        self.added = 0
        client.settle()  # Kafka's coordinator learns of new topics last

    def heartbeat(self, member: Member, version: int | None = None, **fields):
        def remember(response) -> None:
            if not response.error_code:
                member.id, member.epoch = response.member_id, response.member_epoch
            if response.assignment is not None:
                parts = response.assignment.topic_partitions
                member.owned = [{"topic_id": t.topic_id, "partitions": t.partitions} for t in parts]
                self._count(response.assignment)

        request = {**self._identity(member), "member_epoch": member.epoch, **fields}
        return self.client.call(HEARTBEAT, version, only=remember, **request)

    def _identity(self, member: Member) -> dict:
        return {"group_id": self.id, "member_id": member.id, "instance_id": member.instance}

    def _count(self, assignment) -> None:
        if self.shares:
            for each in assignment.topic_partitions:
                each.partitions = list(range(len(each.partitions)))

    def add(self, instance: str | None = None) -> Member:
        self.added += 1
        instance = instance or mostly(self.random, None, f"instance-{self.added}", share=0.4)
        member = Member(f"member-{self.added}", instance)
        self.members.append(member)
        self.heartbeat(member, **self.joining())
        return member

    def joining(self) -> dict:
        return {
            "member_epoch": JOINS,
            "rebalance_timeout": LONG_MS,
            "rack_id": mostly(self.random, None, "rack"),
            "subscribed_topic_names": [self.topics[0].name],
            "topic_partitions": [],
        }

    def leave(self) -> None:
        member = self.members.pop(self.random.randrange(len(self.members)))
        for_now = member.instance and coin(self.random)
        self.heartbeat(member, member_epoch=LEAVES_FOR_NOW if for_now else LEAVES)
        if for_now:
            self.describe()
            self.add(member.instance)

    def reconcile(self) -> None:
        for _ in range(3):
            for member in self.members:
                self.heartbeat(member, topic_partitions=member.owned)
            self.probe()

    def describe(self) -> None:
        def count(response) -> None:
            for member in response.groups[0].members:
                self._count(member.assignment)
                self._count(member.target_assignment)

        self.client.call(
            ApiKey.CONSUMER_GROUP_DESCRIBE,
            group_ids=[self.id],
            include_authorized_operations=coin(self.random),
            only=count,
        )

    def probe(self) -> None:
        """Requests that leave the members as they are."""
        random, client = self.random, self.client
        member = random.choice(self.members or [Member("somebody", epoch=1)])
        name = mostly(random, member.id, "", "somebody")
        epoch = mostly(random, member.epoch, -1, member.epoch + 5, share=0.25)
        steps = [
            self.describe,
            lambda: self._bad_heartbeat(member),
            lambda: self._bad_heartbeat(member),
            lambda: offsets.commit(
                random,
                client,
                self.id,
                self.topics,
                member_id=name,
                generation_id_or_member_epoch=epoch,
            ),
            lambda: offsets.fetch(
                random, client, self.id, self.topics, member_id=name, member_epoch=epoch
            ),
            lambda: offsets.delete(random, client, self.id, self.topics),
            lambda: offsets.list_groups(random, client),
            lambda: client.call(ApiKey.DESCRIBE_GROUPS, groups=[self.id]),
        ]
        random.choice(steps)()

    def _bad_heartbeat(self, member: Member) -> None:
        joins = {**self.joining(), "member_id": "new", "instance_id": None}
        faults = [
            {"group_id": ""},
            {"group_id": self.client.name("no")},
            {"member_id": ""},
            {"member_id": "somebody"},
            {"member_id": "somebody", "member_epoch": LEAVES},
            {"member_epoch": member.epoch + 5},
            {"member_epoch": -3},
            {"member_epoch": LEAVES_FOR_NOW, "instance_id": None},
            {"member_epoch": LEAVES_FOR_NOW, "instance_id": "other"},
            {"instance_id": ""},
            {"instance_id": "other"},
            {"rack_id": ""},
            {"server_assignor": "no-such-assignor"},
            {"subscribed_topic_regex": "(unclosed"},
            joins | {"rebalance_timeout": -1},
            joins | {"topic_partitions": None},
            joins | {"subscribed_topic_names": None},
        ]
        if member.instance:
            faults.append(joins | {"instance_id": member.instance})
        fault = self.random.choice(faults)
        request = {**self._identity(member), "member_epoch": member.epoch, **fault}
        self.client.call(HEARTBEAT, 1 if "subscribed_topic_regex" in fault else None, **request)

    def end(self) -> None:
        self.client.call(ApiKey.DELETE_GROUPS, groups_names=[self.id])
        while self.members:
            self.heartbeat(self.members.pop(), member_epoch=LEAVES)
        self.probe()
        self.client.call(ApiKey.DELETE_GROUPS, groups_names=[self.id])
        self.describe()


def members_come_and_go(random: Random, client: Client) -> None:
    group = Group(random, client, [client.topic("a", 6), client.topic("b")], shares=True)
    for _ in range(4):
        # The last one stays until the end: its leaving would share an epoch with the next join.
        if len(group.members) == 3 or (len(group.members) == 2 and coin(random)):
            group.leave()
        else:
            group.add()
        group.reconcile()
    group.end()


def one_member_changes(random: Random, client: Client) -> None:
    topics = [client.topic("a", 2), client.topic("b"), offsets.missing_topic(client)]
    group = Group(random, client, topics, shares=False)
    member = Member("")
    group.members.append(member)
    group.heartbeat(member, 0, **group.joining())
    for _ in range(5):
        names = [each.name for each in some(random, topics, 0)]
        names += mostly(random, [], ["a b"], names)
        before = member.epoch
        change = random.choice(
            [
                {"subscribed_topic_names": names},
                {"subscribed_topic_names": names, "topic_partitions": member.owned},
                {"server_assignor": random.choice(["range", "uniform"])},
                {"rack_id": "another rack", "rebalance_timeout": LONG_MS + 1},
                group.joining(),
            ]
        )
        group.heartbeat(member, **change)
        if coin(random):  # as if the response was lost
            group.heartbeat(member, member_epoch=before, topic_partitions=mostly(random, [], None))
        group.reconcile()
    group.heartbeat(member, when="a topic's name that is not ASCII", subscribed_topic_names=["ü"])


def topics_change(random: Random, client: Client) -> None:
    topics = [client.topic("a", 2), client.topic("b")]
    group = Group(random, client, topics, shares=False)
    member = group.add()
    group.heartbeat(member, subscribed_topic_names=[client.name(each) for each in "abc"])
    for step in random.sample(range(3), 3):
        if step == 0:
            client.topic("c", 2)
        elif step == 1:
            more = [{"name": topics[0].name, "count": 4, "assignments": None}]
            client.ask(ApiKey.CREATE_PARTITIONS, topics=more, timeout=TIMEOUT_MS)
        else:
            client.ask(ApiKey.DELETE_TOPICS, 5, topic_names=[topics[1].name], timeout=TIMEOUT_MS)
        client.settle()
        for _ in range(2):
            group.heartbeat(member, topic_partitions=member.owned)
        group.describe()
    group.end()


def patterns(random: Random, client: Client) -> None:
    """Kafka matches in the background, so only the outcome is compared."""
    topics = [client.topic("a", 2), client.topic("ab")]
    group = Group(random, client, topics, shares=False)
    expression = client.name(random.choice(["a", "a.*", "[a-c]+", r"\w{2}", "(?i)A", "(?:ab|c)"]))
    request = group.joining() | {"subscribed_topic_names": [], "subscribed_topic_regex": expression}
    joined = client.ask(
        HEARTBEAT,
        until=lambda response: response.assignment.topic_partitions,
        group_id=group.id,
        member_id="first",
        **request,
    )
    group.members.append(Member("first", epoch=joined.member_epoch))
    group.describe()
    offsets.delete(random, client, group.id, topics)
    group.end()


def migration(random: Random, client: Client) -> None:
    """A classic group gets a member of the new protocol, and becomes classic when that leaves."""
    group = Group(random, client, [client.topic("a", 2)], shares=True)
    topic, who = group.topics[0], {"group_id": group.id, "member_id": ""}

    def rejoin() -> None:
        joined = client.ask(
            ApiKey.JOIN_GROUP,
            3,
            session_timeout=LONG_MS,
            rebalance_timeout=LONG_MS,
            protocol_type="consumer",
            protocols=[{"name": "range", "metadata": subscription([topic])}],
            **{name: who[name] for name in ("group_id", "member_id")},
        )
        who.update(member_id=joined.member_id, generation_id=joined.generation_id)
        everything = [{"member_id": joined.member_id, "assignment": assignment(topic)}]
        client.ask(ApiKey.SYNC_GROUP, 3, assignments=everything, **who)
        client.call(ApiKey.HEARTBEAT, **who)
        offsets.list_groups(random, client)

    rejoin()
    member = group.add()
    client.call(ApiKey.HEARTBEAT, **who)
    rejoin()
    group.heartbeat(member, topic_partitions=[])
    group.describe()
    epoch = mostly(random, who["generation_id"], 99)
    offsets.commit(
        random,
        client,
        group.id,
        [topic],
        member_id=who["member_id"],
        generation_id_or_member_epoch=epoch,
    )
    group.heartbeat(member, member_epoch=LEAVES)
    client.call(ApiKey.HEARTBEAT, **who)
    rejoin()
    client.call(ApiKey.DESCRIBE_GROUPS, groups=[group.id])


FAMILY = Family(
    "consumer_groups",
    [
        members_come_and_go,
        one_member_changes,
        members_come_and_go,
        one_member_changes,
        topics_change,
        patterns,
        migration,
    ],
    [HEARTBEAT, ApiKey.CONSUMER_GROUP_DESCRIBE],
    seeds=140,
)
