"""Transactions of both versions (KIP-890): in order, out of order, fenced and timed out."""

from collections import Counter
from functools import partial
from random import Random
from typing import Any

from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import TRANSIENT, Client, Topic, errors
from tests.interop.comparison.families import partitions
from tests.interop.comparison.families.choices import UNKNOWN_ID
from tests.interop.comparison.run import Family

Identity = tuple[int, int]
"""Producer id and epoch."""
VERSION_2 = {ApiKey.PRODUCE: 12, ApiKey.TXN_OFFSET_COMMIT: 5, ApiKey.END_TXN: 5}
"""The first versions of clients that follow transaction version 2."""
STATES = ("Empty", "Ongoing", "PrepareCommit", "CompleteCommit", "CompleteAbort", "Dead")
LONG_MS = 600_000
REPLACED = "a later commit has replaced the offset of an open transaction"


class Producer:
    """A transactional producer. Each of its requests can be sent with another identity."""

    def __init__(self, random: Random, client: Client, topic: Topic, suffix: str = "id") -> None:
        self.random, self.client, self.topic = random, client, topic
        self.name, self.group = client.name(suffix), client.name("group")
        self.is_new = random.random() < 0.5
        self.has_aborted = False
        self.identities: list[Identity] = []
        self.sequences: Counter[tuple[Identity, int]] = Counter()

    def version(self, api: ApiKey) -> int:
        if self.is_new:
            return self.client.version(api, low=VERSION_2[api])
        return self.client.version(api, high=VERSION_2[api] - 1)

    def call(self, api: ApiKey, identity: Identity | None, **fields: Any) -> Any:
        producer_id, epoch = identity or self.identities[-1]
        version = self.version(api) if api in VERSION_2 else None
        own = {"transactional_id": self.name, "producer_id": producer_id, "producer_epoch": epoch}
        return self.client.call(api, version, **own, **fields)

    def init(self, identity: Identity | None = None, timeout_ms: int = LONG_MS) -> None:
        """As a new instance or, with `identity`, as one that goes on after an error."""
        producer_id, epoch = identity or (-1, -1)
        response = self.client.call(
            ApiKey.INIT_PRODUCER_ID,
            self.client.version(ApiKey.INIT_PRODUCER_ID, 3 if identity else 0),
            transactional_id=self.name,
            transaction_timeout=timeout_ms,
            producer_id=producer_id,
            producer_epoch=epoch,
        )
        self._take(response)

    def _take(self, response: Any) -> None:
        identity = response.producer_id, response.producer_epoch
        if not response.error_code and response.producer_id >= 0:
            self.identities += [identity] if identity not in self.identities[-1:] else []

    def add(self, identity: Identity | None = None, topics: Any = None, **fields: Any) -> None:
        producer_id, epoch = identity or self.identities[-1]
        if topics is None:
            topics = [{"name": self.topic.name, "partitions": [self._index()]}]
        self.client.call(
            ApiKey.ADD_PARTITIONS_TO_TXN,
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=producer_id,
            v3_and_below_producer_epoch=epoch,
            v3_and_below_topics=topics,
            transactions=[
                {
                    "transactional_id": self.name,
                    "producer_id": producer_id,
                    "producer_epoch": epoch,
                    "topics": topics,
                }
            ],
            **fields,
        )

    def _index(self) -> int:
        return self.random.randrange(self.topic.partitions)

    def send(self, identity: Identity | None = None, index: int = -1, **fields: Any) -> None:
        identity, index = identity or self.identities[-1], self._index() if index < 0 else index
        data = partitions.batch(
            self.random,
            self.client,
            2,
            producer_id=identity[0],
            producer_epoch=identity[1],
            base_sequence=self.sequences[identity, index] + fields.pop("gap", 0),
            transactional=fields.pop("transactional", True),
        )
        fields = {"transactional_id": self.name, **fields}
        version = self.version(ApiKey.PRODUCE)
        # With a connection of its own, it does not count as sent behind a refused batch.
        answer = partitions.produce(
            self.client.another(), self.topic, index, data, version, **fields
        )
        if not answer.error_code:
            self.sequences[identity, index] += 2

    def write(self) -> None:
        """As a client does it."""
        index = self._index()
        if not self.is_new:
            self.add(topics=[{"name": self.topic.name, "partitions": [index]}])
        self.send(index=index)

    def add_offsets(self, identity: Identity | None = None) -> None:
        self.call(ApiKey.ADD_OFFSETS_TO_TXN, identity, group_id=self.group)

    def send_offsets(self, identity: Identity | None = None, **fields: Any) -> None:
        offset = {
            "partition_index": self._index(),
            "committed_offset": self.random.randrange(100),
            "committed_metadata": self.random.choice([None, "", "é"]),
            **fields.pop("offset", {}),
        }
        topics = [{"name": self.topic.name, "topic_id": self.topic.id, "partitions": [offset]}]
        fields = {"group_id": self.group, "topics": topics, **fields}
        may_repeat = self.has_aborted

        def is_final(response: Any) -> bool:
            """Before version 2, this error asks for the one repetition after an abort."""
            nonlocal may_repeat
            found = set(errors(response))
            if may_repeat and ErrorCode.UNKNOWN_TOPIC_OR_PARTITION in found:
                may_repeat = False
                return False
            return TRANSIENT.isdisjoint(found)

        self.call(ApiKey.TXN_OFFSET_COMMIT, identity, until=is_final, **fields)

    def write_offsets(self, **fields: Any) -> None:
        """As a client does it."""
        if not self.is_new:
            self.add_offsets()
        self.send_offsets(**fields)

    def end(self, identity: Identity | None = None, commits: bool | None = None) -> None:
        commits = self.random.random() < 0.5 if commits is None else commits
        when = "a commit with an outdated epoch" if commits and identity else ""
        self._take(self.call(ApiKey.END_TXN, identity, when=when, committed=commits))
        self.has_aborted |= not commits
        self.describe()

    def describe(self, transient: str = "Prepare", when: str = "") -> str:
        """The state, once the markers are written."""
        response = self.client.call(
            ApiKey.DESCRIBE_TRANSACTIONS,
            when=when,
            until=lambda response: (
                not response.transaction_states[0].transaction_state.startswith(
                    ("Prepare", transient)
                )
            ),
            transactional_ids=[self.name],
        )
        return response.transaction_states[0].transaction_state

    def look(self, when: str = "") -> None:
        """Everything that shows the state. `when` is the situation of the group's offsets."""
        client, topic = self.client, self.topic
        self.describe()
        partitions.describe_producers(client, topic)
        for isolation in (0, 1):
            partitions.read_all(client, topic, isolation_level=isolation)
        timestamp = self.random.choice([-1, -1, -3, client.past_ms + self.random.randrange(25)])
        version = client.version(ApiKey.LIST_OFFSETS, 7 if timestamp == -3 else 2)
        partitions.list_offsets(client, topic, timestamp, version, isolation_level=1)
        indexes = list(range(topic.partitions))
        topics = [{"name": topic.name, "partition_indexes": indexes}]
        client.call(
            ApiKey.OFFSET_FETCH,
            client.version(ApiKey.OFFSET_FETCH, 7, 9),
            when=when,
            require_stable=self.random.random() < 0.5,
            group_id=self.group,
            topics=topics,
            groups=[{"group_id": self.group, "topics": topics}],
        )

    def wrong_identity(self) -> Identity:
        """An earlier one, or one that was not given out."""
        producer_id, epoch = self.identities[-1]
        earlier = self.identities[-3:-1]
        return self.random.choice(
            [*earlier, *earlier, (producer_id, epoch + 2), (producer_id + (1 << 40), epoch)]
        )


def started(random: Random, client: Client, timeout_ms: int = LONG_MS) -> Producer:
    producer = Producer(random, client, client.topic(partitions=2))
    producer.init(timeout_ms=timeout_ms)
    return producer


def in_order(random: Random, client: Client) -> None:
    """Two correct producers whose transactions overlap."""
    first = started(random, client)
    second = Producer(random, client, first.topic, "other")
    second.init()
    when = random.choice(["", REPLACED])
    if not when:
        second.group = client.name("other-group")
    for _ in range(random.randint(4, 12)):
        producer = random.choice([first, second])
        random.choice([producer.write, producer.write, producer.write_offsets])()
        look = partial(producer.look, when)
        random.choice([producer.end, producer.end, look, producer.init, lambda: None])()
    first.look(when)
    for _ in range(3):
        topics = [partitions.wanted(first.topic, {0: random.randrange(3), 1: random.randrange(9)})]
        client.call(ApiKey.FETCH, isolation_level=1, topics=topics)


def out_of_order(random: Random, client: Client) -> None:
    """Any request at any time, from the current producer."""
    each = started(random, client)
    for _ in range(random.randint(4, 12)):
        requests = [each.add, each.send, each.add_offsets, each.send_offsets, each.write]
        random.choice([*requests, each.end, each.end, each.init])()
    each.look()


def old_epochs(random: Random, client: Client) -> None:
    """Requests that were delayed or repeated, or come from a fenced instance."""
    each = started(random, client)
    for _ in range(random.randint(2, 5)):
        for _ in range(random.randint(1, 3)):
            random.choice([each.write, each.write_offsets, each.end, each.init])()
        if random.random() < 0.3:
            each.init(each.identities[-1])
        requests = [each.add, each.send, each.add_offsets, each.send_offsets, each.end, each.init]
        request, is_open = random.choice(requests), each.describe() == "Ongoing"
        request(each.wrong_identity())
        if is_open and request == each.init:
            each.describe(when="after InitProducerId with a wrong epoch during a transaction")
            return
        each.describe()
    each.look()


def timed_out(random: Random, client: Client) -> None:
    """The producer goes on after the coordinator has aborted its transaction."""
    has_records = random.random() < 0.2
    each = started(random, client, 3000 if has_records else 1)
    (each.write if has_records else each.add)()
    each.describe(transient="Ongoing")
    old = each.identities[-1]
    for _ in range(random.randint(1, 3)):
        random.choice([each.add, each.send, each.send_offsets, each.end, each.end])(old)
    each.init(old)
    each.look()
    each.write()
    each.end()


def invalid_init(random: Random, client: Client) -> None:
    name = client.name("id")
    for _ in range(4):
        producer_id, epoch = random.choice([(-1, -1)] * 4 + [(-1, 0), (1 << 40, -1), (1 << 40, 3)])
        client.call(
            ApiKey.INIT_PRODUCER_ID,
            transactional_id=random.choice([name, name, name, ""]),
            transaction_timeout=random.choice([-1, 0, 1, 900_000, 900_000, 900_001]),
            producer_id=producer_id,
            producer_epoch=epoch,
        )
    names = [name, client.name("unknown"), ""]
    client.call(ApiKey.DESCRIBE_TRANSACTIONS, transactional_ids=random.sample(names, 2))


def unknown_id(random: Random, client: Client) -> None:
    each = started(random, client)
    each.name = random.choice([client.name("unknown"), ""])
    for request in random.sample([each.add, each.send, each.add_offsets, each.send_offsets], 2):
        request()
    each.end()


def invalid_partitions(random: Random, client: Client) -> None:
    each = started(random, client)
    known = {"name": each.topic.name, "partitions": [0]}
    choices = [
        [],
        [{**known, "partitions": []}],
        [{**known, "partitions": [0, 0]}],
        [{**known, "partitions": [1, random.choice([-1, 2])]}],
        [known, {"name": client.name("missing"), "partitions": [0]}],
    ]
    for topics in random.sample(choices, 2):
        each.add(topics=topics)
        each.describe()
    each.end()


def invalid_batches(random: Random, client: Client) -> None:
    each = started(random, client)
    each.add(topics=[{"name": each.topic.name, "partitions": [0, 1]}])
    if random.random() < 0.5:
        each.send(index=0)
    habits = {
        "a transactional batch with acks=1": {"acks": 1},
        "a transactional batch without a transactional id": {"transactional_id": None},
        "a plain batch of a transactional producer": {"transactional": False},
        "a gap in a transaction's sequence numbers": {"gap": 3},
    }
    when = random.choice(list(habits))
    each.send(index=0, when=when, **habits[when])
    if "acks" not in when:
        each.look()


def invalid_offsets(random: Random, client: Client) -> None:
    each = started(random, client)
    missing = {
        "name": client.name("missing"),
        "topic_id": UNKNOWN_ID,
        "partitions": [{"partition_index": 0}],
    }
    habits: dict[str, Any] = {
        "no topics": {"topics": []},
        "an unknown topic": {"topics": [missing]},
        "an unknown partition": {"offset": {"partition_index": 7}},
        "long metadata": {"offset": {"committed_metadata": "x" * random.choice([4096, 4097])}},
        "a negative offset": {"offset": {"committed_offset": -1}},
        "an unknown member": {
            "member_id": "nobody",
            "generation_id_or_member_epoch": random.choice([-1, 1]),
        },
        "a generation without a member": {"generation_id_or_member_epoch": 1},
        "an unknown instance": {"group_instance_id": "nobody"},
    }
    chosen = random.sample(list(habits), random.randint(1, 3))
    for when in chosen:
        is_member = "generation_id_or_member_epoch" in habits[when]
        situation = "a member of a group without committed offsets" if is_member else when
        each.write_offsets(when=situation, **habits[when])
    is_unsure = each.is_new and "long metadata" in chosen
    each.describe(when="after offsets whose metadata is too long" if is_unsure else "")
    each.end(commits=not is_unsure)
    each.look()


def offsets_of_members(random: Random, client: Client) -> None:
    """A member of a classic or a consumer group, or one that claims to be it (KIP-447)."""
    each, instance = started(random, client), random.choice([None, "instance"])
    if random.random() < 0.5:
        member = {"group_id": each.group, "group_instance_id": instance}
        joined = client.ask(
            ApiKey.JOIN_GROUP,
            5 if instance else 3,
            session_timeout=60_000,
            rebalance_timeout=60_000,
            protocol_type="other",
            protocols=[{"name": "any"}],
            **member,
        )
        member_id, generation = joined.member_id, joined.generation_id
        if random.random() < 0.8:
            client.ask(
                ApiKey.SYNC_GROUP, 3, member_id=member_id, generation_id=generation, **member
            )
    else:
        member_id = client.name("member")
        generation = client.ask(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            group_id=each.group,
            member_id=member_id,
            instance_id=instance,
            rebalance_timeout=60_000,
            subscribed_topic_names=[each.topic.name],
            topic_partitions=[],
        ).member_epoch
    for _ in range(5):
        each.write_offsets(
            member_id=random.choice([member_id, member_id, member_id, "", "nobody"]),
            generation_id_or_member_epoch=random.choice(
                [generation, generation, generation + 1, 0, -1]
            ),
            group_instance_id=random.choice([instance, instance, None, "nobody"]),
        )
    each.end()
    each.look()


def other_commits(random: Random, client: Client) -> None:
    """Offsets are committed and deleted while a transaction has others: the last written count."""
    each = started(random, client)
    for _ in range(random.randint(3, 7)):
        part = {"partition_index": random.randrange(2), "committed_offset": random.randrange(99)}
        topics = [{"name": each.topic.name, "topic_id": each.topic.id, "partitions": [part]}]
        client.call(ApiKey.OFFSET_COMMIT, 8, group_id=each.group, topics=topics)
        look = partial(each.look, REPLACED)
        random.choice([each.write_offsets, each.write_offsets, each.end, look])()
        if random.random() < 0.2:
            topics = [{"name": each.topic.name, "partitions": [{"partition_index": 0}]}]
            client.call(ApiKey.OFFSET_DELETE, group_id=each.group, topics=topics)
    each.end(commits=True)
    each.look()


def repeated_batches(random: Random, client: Client) -> None:
    """The last batch arrives again: in its transaction, after it, or in the next one."""
    each = started(random, client)
    each.add(topics=[{"name": each.topic.name, "partitions": [0]}])
    each.send(index=0)
    identity = each.identities[-1]
    for request in [each.write, each.end, each.write][: random.randrange(4)]:
        request()
    each.send(identity, 0, gap=-2)
    each.look()


def deleted_meanwhile(random: Random, client: Client) -> None:
    """Records of an open transaction are deleted, or its topic."""
    each = started(random, client)
    for _ in range(3):
        each.write()
    if random.random() < 0.3:
        partitions.delete_topic(client, each.topic)
        each.send()
        each.end()
        return
    start = random.choice([-1, 1])
    partitions.delete_records(client, each.topic, {0: start, 1: -1})
    when = "the log starts within the first batch of an open transaction" if start > 0 else ""
    for request in (each.write, each.end):
        request()
        partitions.list_offsets(client, each.topic, partitions.LATEST, isolation_level=1, when=when)
        topics = [partitions.wanted(each.topic, {0: random.randrange(5), 1: random.randrange(5)})]
        client.call(ApiKey.FETCH, when=when, isolation_level=1, topics=topics)
        partitions.describe_producers(client, each.topic)


def listing(random: Random, client: Client) -> None:
    topic = client.topic()
    producers = [Producer(random, client, topic, f"id{number}") for number in range(3)]
    for each in producers:
        each.init()
        for request in [each.write, each.end][: random.randrange(3)]:
            request()

    def own(response: Any) -> None:
        states = response.transaction_states
        states[:] = [each for each in states if each.transactional_id.startswith(client.name(""))]

    for _ in range(4):
        ids = [each.identities[0][0] for each in producers]
        client.call(
            ApiKey.LIST_TRANSACTIONS,
            only=own,
            state_filters=random.sample(
                [*STATES, "PrepareEpochFence", "ongoing", ""], random.choice([0, 0, 1, 3])
            ),
            producer_id_filters=random.sample([*ids, -1], random.choice([0, 0, 1, 2])),
            duration_filter=random.choice([-1, -1, -2, LONG_MS]),
            transactional_id_pattern=random.choice([None, "", ".*id[01]", "id0", "("]),
        )


def aborted_by_operator(random: Random, client: Client) -> None:
    """WriteTxnMarkers, as `kafka-transactions abort` sends it."""
    each = started(random, client)
    each.init()
    each.write()
    producer_id, epoch = each.identities[-1]
    topic = random.choice([each.topic] * 4 + [partitions.missing(client)])
    marker = {
        "producer_id": producer_id,
        "producer_epoch": epoch + random.choice([0, 0, -1, 1]),
        "transaction_result": random.random() < 0.2,
        "topics": [{"name": topic.name, "partition_indexes": random.choice([[0, 1], [0, 1, 2]])}],
        "coordinator_epoch": client.first_epoch,
        "transaction_version": random.choice([0, 0, 1, 2]),
    }
    client.call(ApiKey.WRITE_TXN_MARKERS, until=lambda _: True, markers=[marker])
    each.look()


FAMILY = Family(
    "transactions",
    [
        *(in_order, out_of_order, old_epochs) * 2,
        *(timed_out, old_epochs, invalid_init, unknown_id, invalid_partitions, invalid_batches),
        *(invalid_offsets, offsets_of_members, other_commits, repeated_batches, deleted_meanwhile),
        *(invalid_offsets, listing, aborted_by_operator),
    ],
    [
        *(ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN, ApiKey.ADD_OFFSETS_TO_TXN),
        *(ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN, ApiKey.WRITE_TXN_MARKERS),
        *(ApiKey.DESCRIBE_TRANSACTIONS, ApiKey.LIST_TRANSACTIONS),
    ],
    seeds=500,
)
