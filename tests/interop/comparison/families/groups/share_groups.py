"""Share groups: members, deliveries and acknowledgements, and the operator's view of them."""

from collections.abc import Sequence
from random import Random

from partitions.protocol.records import Record, build_batch, parse_header
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families.choices import (
    GROUP,
    TIMEOUT_MS,
    UNKNOWN_ID,
    coin,
    mostly,
    some,
)
from tests.interop.comparison.families.groups import committed_offsets as offsets
from tests.interop.comparison.run import Family

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
DELIVERIES_MAX = 3
"""As in the brokers' settings."""
UNREAD = "partitions that were assigned, but never read"
NOT_HELD = "a record that the member does not hold"
HEARTBEAT = ApiKey.SHARE_GROUP_HEARTBEAT


def join(client: Client, group: str, member: str, topic: Topic) -> int:
    """Returns the member's epoch. Kafka assigns partitions only when their states are stored."""
    who = {"group_id": group, "member_id": member, "subscribed_topic_names": [topic.name]}
    return client.call(
        HEARTBEAT,
        until=lambda response: response.assignment and response.assignment.topic_partitions,
        member_epoch=0,
        **who,
    ).member_epoch


def members(random: Random, client: Client) -> None:
    topic, group = client.topic("a", random.randint(1, 3)), client.name("g")
    client.settle()
    epoch = join(client, group, "first", topic)
    who = {"group_id": group, "member_id": "first", "member_epoch": epoch}
    faults = [
        *({"group_id": ""}, {"group_id": client.name("no")}, {"rack_id": ""}, {"rack_id": "rack"}),
        *({"member_id": ""}, {"member_id": "somebody"}, {"member_epoch": -2}, {}),
        {"member_epoch": epoch + 5},
        {"member_epoch": -1, "member_id": "somebody"},
        {"member_epoch": 0, "subscribed_topic_names": random.choice([None, []])},
        {"subscribed_topic_names": [topic.name]},
    ]
    for leaves in (False, True):
        if leaves:
            client.call(HEARTBEAT, **who | {"member_epoch": -1})
        for _ in range(3):
            client.call(HEARTBEAT, **who | random.choice(faults))
        client.call(ApiKey.SHARE_GROUP_DESCRIBE, group_ids=[group])
        offsets.list_groups(random, client)
        _alter(client, group, [(topic, 0, 0)]) if coin(random) else _delete(client, group, [topic])
        _describe_offsets(random, client, group, [topic], UNREAD)
        client.call(ApiKey.DELETE_GROUPS, groups_names=[group])
    client.call(ApiKey.SHARE_GROUP_DESCRIBE, group_ids=[group])


def start_offsets(random: Random, client: Client) -> None:
    topics, group = (
        [client.topic("a", 2), client.topic("b"), offsets.missing_topic(client)],
        client.name("g"),
    )
    _produce(random, client, topics[0])
    client.settle()
    _alter(client, group, [(each, 0, 0) for each in topics])
    for _ in range(3):
        places = [
            (topics[0], 0, random.randrange(3)),
            (topics[0], 1, 0),
            (topics[1], 9, 0),
            (topics[2], 0, 0),
        ]
        _alter(client, mostly(random, group, ""), some(random, places))
        _describe_offsets(random, client, group, topics)
    _alter(client, group, [(topics[1], 0, 99)])
    _describe_offsets(random, client, group, topics, "a start beyond the end")
    _delete(client, mostly(random, group, "", client.name("no")), [])
    _delete(client, group, topics[random.randrange(2) :])
    _describe_offsets(random, client, group, topics)
    _delete(client, group, topics[1:2], "a topic without start offsets")
    client.call(ApiKey.DELETE_GROUPS, groups_names=[group])
    _describe_offsets(random, client, group, topics)


def _alter(client: Client, group: str, starts: list[tuple[Topic, int, int]]) -> None:
    wanted: dict[str, list[dict]] = {}
    for topic, number, start in starts:
        wanted.setdefault(topic.name, []).append({"partition_index": number, "start_offset": start})
    topics = [{"topic_name": name, "partitions": parts} for name, parts in wanted.items()]
    client.call(ApiKey.ALTER_SHARE_GROUP_OFFSETS, group_id=group, topics=topics)


def _delete(client: Client, group: str, topics: list[Topic], when: str = "") -> None:
    names = [{"topic_name": each.name} for each in topics]
    client.call(ApiKey.DELETE_SHARE_GROUP_OFFSETS, when=when, group_id=group, topics=names)


def _describe_offsets(
    random: Random, client: Client, group: str, topics: list[Topic], when: str = ""
) -> None:
    wanted = [
        {"topic_name": topic.name, "partitions": some(random, range(topic.partitions))}
        for topic in some(random, topics, 0)
    ]
    groups = [{"group_id": group, "topics": mostly(random, wanted, None, share=0.4)}]
    client.call(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, when=when, groups=groups)


def _produce(random: Random, client: Client, topic: Topic, counts: Sequence[int] = ()) -> int:
    """Some batches for the first partition. Returns the number of their records."""
    counts = counts or [random.randint(1, 4) for _ in range(random.randint(2, 4))]
    for count in counts:
        records = [Record(timestamp=client.past_ms, value=random.randbytes(3))] * count
        data = [{"index": 0, "records": build_batch(records, base_timestamp=client.past_ms)}]
        topics = [{"topic_id": topic.id, "partition_data": data}]
        client.ask(ApiKey.PRODUCE, acks=-1, timeout=TIMEOUT_MS, topic_data=topics)
    return sum(counts)


class Worker:
    """A member with a share session. `waiting` are the offsets that nobody holds: only if there
    are some, a fetch may wait long."""

    def __init__(self, random: Random, client: Client, topic: Topic, name: str, waiting: set[int]):
        self.random, self.client, self.topic, self.waiting = random, client, topic, waiting
        self.who = {"group_id": client.name("g"), "member_id": name}
        self.version = client.version(ApiKey.SHARE_FETCH)
        self.epoch = 0
        self.held: dict[int, int] = {}
        """The delivery count of each offset."""

    def _session(self, batches: list[dict]) -> dict:
        self.epoch += 1
        partitions = [{"partition_index": 0, "acknowledgement_batches": batches}]
        topics = [{"topic_id": self.topic.id, "partitions": partitions}]
        return {**self.who, "share_session_epoch": self.epoch - 1, "topics": topics}

    def fetch(self) -> None:
        """Kafka reads while it stores acknowledgements, so these release nothing."""
        random = self.random
        batches = self._acknowledgements([ACCEPT, REJECT]) if coin(random) else []
        batches_of = (
            [1, 500] if 0 in self.waiting and not self.epoch else [500]
        )  # see `whole_batches`
        is_exact = self.version >= 2 and coin(random)
        response = self.client.call(
            ApiKey.SHARE_FETCH,
            self.version,
            only=lambda response: _delivered(response, keep_empty=bool(batches)),
            max_wait=TIMEOUT_MS if self.waiting else 10,
            min_bytes=1,
            max_bytes=1 << 20,
            max_records=random.choice([1, 1, 1, 500] if is_exact else batches_of),
            batch_size=500,
            share_acquire_mode=int(is_exact),
            **self._session(batches),
        )
        for part in [part for topic in response.responses for part in topic.partitions]:
            for each in part.acquired_records:
                taken = range(each.first_offset, each.last_offset + 1)
                self.held |= dict.fromkeys(taken, each.delivery_count)
                self.waiting.difference_update(taken)

    def acknowledge(self) -> None:
        if batches := self._acknowledgements([ACCEPT, RELEASE, RELEASE, REJECT]):
            self.client.call(ApiKey.SHARE_ACKNOWLEDGE, self.version, **self._session(batches))

    def _acknowledgements(self, kinds: list[int]) -> list[dict]:
        batches: list[dict] = []
        for offset in sorted(self.held)[self.random.randrange(2) :][: self.random.randint(1, 5)]:
            kind = self.random.choice(kinds)
            if self.held.pop(offset) < DELIVERIES_MAX and kind == RELEASE:
                self.waiting.add(offset)
            if not batches or batches[-1]["last_offset"] != offset - 1:
                batches.append(_batch(offset, offset))
            batches[-1]["last_offset"] = offset
            batches[-1]["acknowledge_types"].append(kind)
        return batches

    def acknowledge_wrongly(self) -> None:
        mine = min(self.held, default=0)
        other_partition = {"partition_index": 9, "acknowledgement_batches": [_batch(0, 0, ACCEPT)]}
        when, batches, fault = self.random.choice(
            [
                ("", [_batch(mine, mine)], {}),
                ("", [_batch(mine, mine, 9)], {}),
                ("", [_batch(mine, mine, RENEW)], {}),
                ("", [_batch(mine + 1, mine, ACCEPT)], {}),
                ("", [_batch(mine, mine + 2, ACCEPT, ACCEPT)], {}),
                ("", [_batch(mine + 1, mine + 1, ACCEPT), _batch(mine, mine, ACCEPT)], {}),
                ("", [], {"partitions": [other_partition]}),
                ("an unknown topic id", [_batch(0, 0, ACCEPT)], {"topic_id": UNKNOWN_ID}),
                *[(NOT_HELD, [_batch(n, n, ACCEPT)], {}) for n in (90, *sorted(self.waiting)[:1])],
            ]
        )
        request = self._session(batches)
        request["topics"][0] |= fault
        self.client.call(ApiKey.SHARE_ACKNOWLEDGE, self.version, when=when, **request)

    def renew(self) -> None:
        if self.version >= 2 and self.held:
            request = self._session([_batch(min(self.held), min(self.held), RENEW)])
            api = self.random.choice([ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_FETCH])
            limits = {"max_bytes": 0} if api is ApiKey.SHARE_FETCH else {}
            self.client.call(api, self.version, is_renew_ack=True, **request, **limits)

    def break_session_rules(self) -> None:
        fault = self.random.choice(
            [
                {"share_session_epoch": self.epoch + 1},
                {"share_session_epoch": -2},
                *({"member_id": each} for each in ("somebody", "", None, "m" * 37)),
                *({"group_id": each} for each in (self.client.name("no"), "", None)),
            ]
        )
        api = self.random.choice([ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_FETCH])
        self.client.call(
            api,
            self.version,
            when="an empty group id" * (fault == {"group_id": ""}),
            **self.who | {"share_session_epoch": self.epoch} | fault,
        )


def _batch(first: int, last: int, *kinds: int) -> dict:
    return {"first_offset": first, "last_offset": last, "acknowledge_types": list(kinds)}


def _delivered(response, keep_empty: bool) -> None:
    """What a client sees: how records are split into ranges, batches without any of them, and
    partitions without news make no difference."""
    for topic in response.responses:
        for part in topic.partitions:
            part.acquired_records = [
                type(each)(first_offset=n, last_offset=n, delivery_count=each.delivery_count)
                for each in part.acquired_records
                for n in range(each.first_offset, each.last_offset + 1)
            ]
            part.records = _batches_with(
                part.records, [n.first_offset for n in part.acquired_records]
            )
        if not keep_empty:
            topic.partitions = [one for one in topic.partitions if one.error_code or one.records]
    response.responses = [each for each in response.responses if each.partitions]


def _batches_with(data, wanted: list[int]) -> bytes:
    kept, data = b"", bytes(data or b"")
    while data:
        header = parse_header(data)
        if any(0 <= each - header.base_offset <= header.last_offset_delta for each in wanted):
            kept += data[: header.size]
        data = data[header.size :]
    return kept


def _from_the_start(client: Client, group: str) -> None:
    earliest = [{"name": "share.auto.offset.reset", "value": "earliest"}]
    resource = {"resource_type": GROUP, "resource_name": group, "configs": earliest}
    client.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, resources=[resource])
    client.settle()


def whole_batches(random: Random, client: Client) -> None:
    topic, group = client.topic("a"), client.name("g")
    _produce(random, client, topic, [1, 3])
    _from_the_start(client, group)
    join(client, group, "one", topic)
    client.call(
        ApiKey.SHARE_FETCH,
        when="a further batch exceeds `max_records`",
        only=lambda response: _delivered(response, keep_empty=False),
        group_id=group,
        member_id="one",
        max_wait=TIMEOUT_MS,
        min_bytes=1,
        max_records=2,
        share_acquire_mode=random.randrange(2),
        batch_size=500,
        topics=[{"topic_id": topic.id, "partitions": [{"partition_index": 0}]}],
    )


def deliveries(random: Random, client: Client) -> None:
    topic, group = client.topic("a"), client.name("g")
    waiting = set(range(_produce(random, client, topic)))
    _from_the_start(client, group)
    workers = [Worker(random, client.another(), topic, name, waiting) for name in ("one", "two")]
    for worker in workers:
        join(client, group, worker.who["member_id"], topic)
        worker.fetch()
    for _ in range(10):
        worker = random.choice(workers)
        steps = [worker.fetch, worker.acknowledge] * 3
        random.choice(
            [*steps, worker.acknowledge_wrongly, worker.renew, worker.break_session_rules]
        )()
    for worker in workers:
        api = random.choice([ApiKey.SHARE_ACKNOWLEDGE, ApiKey.SHARE_FETCH])
        for _ in range(2):
            worker.client.call(api, worker.version, share_session_epoch=-1, **worker.who)


FAMILY = Family(
    "share_groups",
    [*[members, deliveries, start_offsets, deliveries] * 3, whole_batches],
    [
        *(HEARTBEAT, ApiKey.SHARE_GROUP_DESCRIBE, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE),
        *(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, ApiKey.ALTER_SHARE_GROUP_OFFSETS),
        ApiKey.DELETE_SHARE_GROUP_OFFSETS,
    ],
    seeds=130,
)
