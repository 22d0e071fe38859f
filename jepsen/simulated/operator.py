"""Simulates several human operators who administer the cluster at random, while the brokers'
periodic tasks, such as retention, run about once a second.

The operators send the same requests as the `quorate` commands. They plan from one broker's copy of
the cluster metadata, which may be outdated. The cluster may refuse a request, but only with an
error that fits it.

After the last fault the operators undo their drains and throttles, and restore lost replicas. Then
no broker may have exited, and nothing may be stuck: every reassignment completes, the metadata
quorum has the requested voters, and every partition accepts a record.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from random import Random
from typing import Final

from jepsen.live.runs import ADMINISTRATION
from jepsen.simulated import mistakes, store, tiering
from jepsen.simulated.client import TOPIC
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.mistakes import kept_down, until
from metadata.cluster.decisions.balance import (
    BalancedBroker,
    BalancedQuantity,
    Load,
    balance,
    evacuate,
)
from metadata.cluster.feature_levels import ARRIVALS
from metadata.cluster.image import MetadataImage, Partition
from metadata.cluster.records import OperationKind
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.kafka import (
    CONTROLLER,
    ClientError,
    TopicPartition,
    compaction,
    configs,
    delays,
    imports,
    pending_operations,
    results,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch, stamp
from partitions.testing.client import SimClient
from partitions.testing.copies import Violation
from partitions.testing.network import US
from partitions.testing.tasks import spawn

BROKERS: Final = 4
OPERATORS: Final = 4
PAUSE_S_MAX: Final = 0.3
PATIENCE_US: Final = US
"""A simulated cluster administrator retries a request for this long, and then gives up without
knowing its outcome."""
TIDY_US: Final = 60 * US
SETTINGS: Final = {
    **store.SETTINGS,
    **tiering.SETTINGS,
    "remote.log.manager.task.interval.ms": "1000",
    "leader.imbalance.check.interval.seconds": "1",
    "log.retention.check.interval.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
    "log.scrub.interval.ms": "3000",
    "offsets.retention.check.interval.ms": "1000",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "1000",
    "auto.replica.rebalance.broker.failure.threshold.ms": "1000",
    "broker.session.timeout.ms": "1000",
    "broker.heartbeat.interval.ms": "300",
    "auto.create.topics.enable": "false",
}
DRAIN: Final = "broker.drain.enable"
LEADER_RATE: Final = "leader.replication.throttled.rate"
RATES: Final = ("500", "20000", "200000")
BROKER_CHOICES: Final[Mapping[str, Sequence[str]]] = {
    LEADER_RATE: RATES,
    "follower.replication.throttled.rate": RATES,
    "follower.catch.up.partitions.max": ("1", "2"),
    "auto.leader.rebalance.enable": ("true", "false"),
    "auto.replica.rebalance.enable": ("true",),
    "auto.replica.refill.enable": ("true",),
    "leader.imbalance.check.interval.seconds": ("1", "2"),
    "log.retention.check.interval.ms": ("300", "2000"),
    "log.cleaner.backoff.ms": ("300", "2000"),
    "log.scrub.interval.ms": ("1000", "2000"),
    "log.index.cache.bytes": ("0", "4096"),
    "log.record.validation": ("header",),
}
TOPIC_CHOICES: Final[Mapping[str, Sequence[str]]] = {
    "segment.bytes": ("1024", "100000"),
    "segment.ms": ("500",),
    "index.interval.bytes": ("0", "100"),
    "min.insync.replicas": ("1", "2"),
    "leader.replication.throttled.replicas": ("*", "0:1,1:2"),
    "follower.replication.throttled.replicas": ("*",),
}
LOSSY_CHOICES: Final[Mapping[str, Sequence[str]]] = {
    **TOPIC_CHOICES,
    "remote.log.copy.disable": ("true",),
    "remote.log.delete.on.disable": ("true",),
    "remote.storage.enable": ("true", "false"),
    "retention.ms": ("500",),
    "retention.bytes": ("1",),
    "retention.basis": ("arrival", "timestamp"),
    "cleanup.policy": ("compact", "compact,delete"),
    "min.cleanable.dirty.ratio": ("0",),
}
"""Simulated cluster administrators choose from these topic settings and values for the topics that
they create themselves. Some of the settings delete records, so they are never applied to the
workload's topic, whose records are checked."""
OWN_TOPICS: Final = ("own-a", "own-b")
OWN_CONFIGS: Final = (
    {"segment.bytes": "1024"},
    {"segment.bytes": "1024", "retention.ms": "500"},
    {"segment.bytes": "1024", "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"},
    tiering.CONFIGS,
)
IMPORTED: Final = "imported"
"""Simulated cluster administrators write batches into this topic at offsets of their own choice,
through the import API that mirrors and restores use."""
DELAY_TOPIC: Final = "room"
"""Simulated cluster administrators create a delay topic of this name. It holds records until they
are due, and then delivers them to another of their topics."""
PARTITIONS_MAX: Final = 3
GONE: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
UNPLACED: Final = (ErrorCode.INVALID_REPLICA_ASSIGNMENT, ErrorCode.INVALID_REPLICATION_FACTOR)
NO_SUBJECT: Final = (ErrorCode.BROKER_ID_NOT_REGISTERED, ErrorCode.RESOURCE_NOT_FOUND)

Plan = Mapping[TopicPartition, Sequence[int] | None]
Operation = Callable[[SimClient], Awaitable[bool]]
"""An administrator's action, such as moving a partition. Returns whether it had something to do."""


async def prepare(context: SimulatedContext) -> None:
    """Set the cluster up for the simulated operators, before the faults begin.

    With an odd seed, throttle replication so that reassignments are slow. If the run is going to
    start a copy of the last broker (`mistakes.COPY`), drain that broker, so that it gets no
    replicas.
    """
    cluster = context.cluster
    changes = {"": {LEADER_RATE: RATES[0]}} if cluster.seed % 2 else {}
    if mistakes.COPY in context.planned:
        changes[str(BROKERS)] = {DRAIN: "true"}
    await cluster.all_alive()
    if changes:
        await configs.alter(cluster.client(), configs.ConfigOwnerType.BROKER, changes)


async def administer(context: SimulatedContext, random: Random, count: int = OPERATORS) -> None:
    """Run `count` simulated operators, who take random administrative actions until the faults end.
    Then undo their throttles and drains, and check that nothing in the cluster is stuck."""
    operators = _Operators(context, random)
    for task in [context.cluster.spawn(operators.work()) for _ in range(count)]:
        await task
    await operators.tidy()
    await operators.check()


def _partitions(image: MetadataImage) -> dict[TopicPartition, Partition]:
    return {
        TopicPartition(topic.name, number): partition
        for topic in image.topics.values()
        for number, partition in enumerate(topic.partitions)
    }


def _nodes(partition: Partition) -> tuple[int, ...]:
    return tuple([replica.node for replica in partition.replicas])


class _Operators:
    """Administrators who take random actions, such as moving partitions or draining brokers."""

    def __init__(self, context: SimulatedContext, random: Random) -> None:
        self._context, self._cluster, self._random = context, context.cluster, random
        self._done = dict[str, int]()
        context.figures[ADMINISTRATION] = self._done
        self._least, self._usable = context.replicas_min, list(context.usable)
        self._is_taking_vote = False
        invalid, in_use = (ErrorCode.INVALID_REQUEST,), (ErrorCode.POLICY_VIOLATION,)
        self._operations: dict[str, tuple[int, Operation, Sequence[ErrorCode]]] = {
            "move": (6, self._move, UNPLACED),
            "cancel": (3, self._cancel, (ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,)),
            "refill": (3, self._re_replicate, UNPLACED),
            "balance": (1, self._balance, UNPLACED),
            "decommission": (1, self._decommission, (*UNPLACED, *invalid, *in_use)),
            "wish": (2, self._pending_operation, NO_SUBJECT),
            "drain": (2, self._drain, invalid),
            "change voters": (2, self._change_voters, invalid),
            "elect": (2, self._elect, ()),
            "set for brokers": (3, self._set_for_brokers, invalid),
            "set for a topic": (2, self._set_for_topic, (ErrorCode.INVALID_CONFIG,)),
            "create": (2, self._create, (*UNPLACED, ErrorCode.INVALID_CONFIG)),
            "add partitions": (1, self._grow, (*UNPLACED, ErrorCode.INVALID_PARTITIONS)),
            "delete records": (1, self._trim, (ErrorCode.POLICY_VIOLATION,)),
            "compact": (1, self._compact, (ErrorCode.POLICY_VIOLATION,)),
            "import": (2, self._import, (*UNPLACED, *in_use, ErrorCode.OFFSET_OUT_OF_RANGE)),
            "delay": (2, self._delay, (*UNPLACED, ErrorCode.INVALID_CONFIG)),
            "delete": (1, self._delete, ()),
        }
        """Each action's weight in the random choice, its function, and the errors with which the
        cluster may refuse it."""

    @property
    def _image(self) -> MetadataImage:
        """Return the controller's metadata image. Without a controller, return a random broker's
        last one."""
        broker = self._cluster.controller() or self._random.choice(
            [*self._cluster.brokers.values()]
        )
        return broker.broker.metadata.image

    async def work(self) -> None:
        """Act as one cluster administrator, who takes random actions until the test's faults
        end."""
        client, names = self._cluster.client(), list(self._operations)
        client.patience_us = PATIENCE_US
        client.retry = client.retry._replace(codes=client.retry.codes.difference(GONE, UNPLACED))
        weights = [self._operations[name][0] for name in names]
        while not self._context.healed:
            (name,) = self._random.choices(names, weights)
            _, operation, refusals = self._operations[name]
            self._cluster.world.note(client.address, "operator", name)
            try:
                has_acted = await operation(client)
            except ClientError as error:
                if not error.retriable and error.code not in (*refusals, *GONE):
                    raise Violation("refused-command", f"{name} was refused: {error}") from error
                has_acted = False
            if has_acted:
                self._count(name)
            self._context.check_processes()
            await self._context.pause(
                self._random.uniform(0.01, PAUSE_S_MAX if has_acted else 0.05)
            )

    def _count(self, name: str) -> None:
        self._done[name] = self._done.get(name, 0) + 1

    # --- replicas

    async def _reassign(self, client: SimClient, plan: Plan) -> bool:
        if plan:
            self._cluster.world.note(client.address, "reassign", *plan.items())
            await topics.reassign(client, plan)
        return bool(plan)

    async def _move(self, client: SimClient) -> bool:
        random, partitions = self._random, _partitions(self._image)
        plan = {
            partition: random.sample(self._usable, random.randint(self._least, len(self._usable)))
            for partition in random.sample(
                list(partitions), min(len(partitions), random.randint(1, 2))
            )
        }
        if random.random() < 0.7:  # a new replica is to lead, which it cannot while it is copied
            for partition, nodes in plan.items():
                nodes.sort(key=_nodes(partitions[partition]).__contains__)
        moves = {at: nodes for at, nodes in plan.items() if tuple(nodes) != _nodes(partitions[at])}
        return await self._reassign(client, moves)

    async def _cancel(self, client: SimClient) -> bool:
        moving = self._moving()
        return bool(moving) and await self._reassign(client, {self._random.choice(moving): None})

    def _re_replications(self) -> Plan:
        """Return a reassignment plan for the partitions that have a replica in a lost data
        directory. It names the same brokers again, which makes the broker with a new directory copy
        the replica afresh."""
        image = self._image
        present = {broker.replica for broker in image.brokers.values()}
        found = _partitions(image).items()
        return {
            partition: _nodes(each) for partition, each in found if not present >= {*each.replicas}
        }

    async def _re_replicate(self, client: SimClient) -> bool:
        """Have the replicas of a lost data directory copied again from their leaders.

        If none is lost, remove a replica from a broker and add it back, as
        `quorate broker re-replicate` does with offline replicas.
        """
        if await self._reassign(client, self._re_replications()):
            return True
        found = _partitions(self._image).items()
        wide = [
            (topic_partition, each)
            for topic_partition, each in found
            if len(each.replicas) > self._least
        ]
        if not wide or self._random.random() < 0.5:
            return False
        topic_partition, partition = self._random.choice(wide)
        nodes = _nodes(partition)
        left = self._random.choice(nodes)
        await self._reassign(client, {topic_partition: [node for node in nodes if node != left]})
        await until(self._cluster, lambda: topic_partition not in self._moving(), PATIENCE_US)
        return await self._reassign(client, {topic_partition: nodes})

    def _moving(self) -> list[TopicPartition]:
        return [partition for partition, each in _partitions(self._image).items() if each.former]

    def _plan(self, leaving: int | None = None) -> Plan:
        """Return the moves of `quorate cluster balance`, or those of `quorate broker decommission`
        for the broker `leaving`."""
        image = self._image

        def share(node: int) -> BalancedQuantity:
            is_fair = node in self._usable and not image.brokers[node].fenced
            return (
                BalancedQuantity.NOTHING
                if node == leaving
                else BalancedQuantity.FAIR
                if is_fair
                else BalancedQuantity.PRESENT
            )

        members = [BalancedBroker(node, str(node), None, share(node)) for node in image.brokers]
        loads = {(at.topic, at.partition): Load(_nodes(p)) for at, p in _partitions(image).items()}
        if not all(node in image.brokers for load in loads.values() for node in load.replicas):
            return {}
        plan = (balance if leaving is None else evacuate)(members, loads)
        return {TopicPartition(*partition): nodes for partition, nodes in plan.items()}

    async def _balance(self, client: SimClient) -> bool:
        return await self._reassign(client, self._plan())

    # --- brokers

    async def _decommission(self, client: SimClient) -> bool:
        """Decommission a random broker: remove it from the metadata quorum, move its replicas away,
        and unregister it once it is empty. Return False if another broker is already leaving.

        A partition that is on all brokers has nowhere to move, so its replication factor is
        lowered, as `quorate broker decommission` advises.
        """
        if len(self._usable) < BROKERS:
            return False  # another one is leaving
        node = self._random.choice(self._usable)
        self._usable.remove(node)
        try:
            if node in self._image.voters:
                for other in [each for each in self._usable if each not in self._image.voters][:1]:
                    await self._vote(client, other, vote=True)
                await self._vote(client, node, vote=False)
            await self._set(client, str(node), {DRAIN: "true"})
            full = {
                topic_partition: [each for each in _nodes(partition) if each != node]
                for topic_partition, partition in _partitions(self._image).items()
                if len(partition.replicas) == BROKERS
            }
            await self._reassign(client, {**self._plan(node), **full})
            if await until(self._cluster, lambda: self._is_empty(node), 2 * PATIENCE_US):
                await self._remove(client, node)
            return True
        finally:
            self._usable = sorted([*self._usable, node])

    async def _pending_operation(self, client: SimClient) -> bool:
        """Ask the controller to re-replicate or decommission a random broker in the background. If
        the broker already has such an operation pending, cancel that instead.

        A voter of the metadata quorum is re-replicated, and any other broker decommissioned. That
        way the controller never removes a voter by itself, and the test can make sure that enough
        remain.
        """
        node = self._random.choice(self._usable)
        if any(each.broker_id == node for each in await pending_operations.listed(client)):
            await pending_operations.cancel(client, node)
        elif self._may_hold_last_good_copies(node):
            return False
        else:
            await pending_operations.request(
                client, "refill" if node in self._image.voters else "decommission", node
            )
        return True

    def _may_hold_last_good_copies(self, node: int) -> bool:
        """Return whether a refill could cost a majority: it drops the replicas of a disk that is
        not mounted, while another broker has a damaged one."""
        is_other_damaged = any(each[0] != node for each in self._cluster.damaged)
        return is_other_damaged and "late-mount" in self._context.planned

    def _is_empty(self, node: int) -> bool:
        image = self._image
        used = {r.node for each in _partitions(image).values() for r in each.replicas + each.former}
        return node not in used and node not in image.voters

    async def _remove(self, client: SimClient, node: int) -> None:
        """Stop a broker that has no replicas left, and unregister it. Then start it again, so that
        it registers as a new broker."""
        broker = self._cluster.brokers[node]
        request = wire.unregister_broker.UnregisterBrokerRequest(broker_id=node)
        async with kept_down(self._cluster, broker):
            if broker.running:
                await broker.stop()
            await until(self._cluster, lambda: node not in self._live(), 3 * PATIENCE_US)
            await client.request(CONTROLLER, request, accept=[ErrorCode.BROKER_ID_NOT_REGISTERED])
        self._count("remove broker")

    def _live(self) -> list[int]:
        return [broker.node for broker in self._image.unfenced()]

    async def _drain(self, client: SimClient) -> bool:
        """Drain a random broker of its leaderships, or undo all drains. Any number of brokers may
        end up drained, even all."""
        value = self._random.choice(("true", None, None))
        changes = {str(self._random.choice(self._usable)): {DRAIN: value}}
        if value is None:
            changes = {str(node): {DRAIN: None} for node in self._usable}
        await configs.alter(client, configs.ConfigOwnerType.BROKER, changes)
        return True

    async def _change_voters(self, client: SimClient) -> bool:
        node = self._random.choice(self._usable)
        return await self._vote(client, node, vote=node not in self._image.voters)

    async def _vote(self, client: SimClient, node: int, *, vote: bool) -> bool:
        """Add or remove a voter of the metadata quorum. Only one removal runs at a time, so that
        enough voters remain."""
        image = self._image
        if node not in image.brokers:
            return False
        if vote:
            await client.change_voter(image.brokers[node].replica, vote=True)
            return True
        if self._is_taking_vote or len(image.voters) <= self._least:
            return False
        self._is_taking_vote = True
        try:
            await client.change_voter(image.brokers[node].replica, vote=False)
        finally:
            self._is_taking_vote = False
        return True

    async def _elect(self, client: SimClient) -> bool:
        request = wire.elect_leaders.ElectLeadersRequest(
            election_type=0, topic_partitions=None, timeout=client.broker_timeout_ms
        )
        results = (await client.send(CONTROLLER, request)).replica_election_results
        return any(not each.error_code for topic in results for each in topic.partition_result)

    # --- settings

    def _change(self, choices: Mapping[str, Sequence[str]]) -> dict[str, str | None]:
        names = self._random.sample(list(choices), 2)
        return {name: self._random.choice((*choices[name], None)) for name in names}

    async def _set(self, client: SimClient, owner: str, values: Mapping[str, str | None]) -> None:
        self._cluster.world.note(client.address, "set", owner, *values.items())
        await configs.alter(client, configs.ConfigOwnerType.BROKER, {owner: values})

    async def _set_for_brokers(self, client: SimClient) -> bool:
        owner = self._random.choice(("", "", str(self._random.choice(self._usable))))
        await self._set(client, owner, self._change(BROKER_CHOICES))
        return True

    async def _set_for_topic(self, client: SimClient) -> bool:
        name = self._random.choice((TOPIC, *self._own()))
        values = self._change(TOPIC_CHOICES if name == TOPIC else LOSSY_CHOICES)
        image = self._image
        if image.feature_level < ARRIVALS:
            values.pop("retention.basis", None)
        may_be_tiered = not image.topic(name) or "remote.storage.enable" in image.topic_config(name)
        if name == TOPIC and may_be_tiered:
            values.pop("segment.bytes", None)  # A run is too short to upload a larger segment.
        self._cluster.world.note(client.address, "set", name, *values.items())
        await configs.alter(client, configs.ConfigOwnerType.TOPIC, {name: values})
        return True

    # --- topics

    def _own(self) -> list[str]:
        image = self._image
        return [name for name in OWN_TOPICS if image.topic(name) is not None]

    async def _create(self, client: SimClient) -> bool:
        """Create a topic for the simulated cluster administrators to experiment on, and fill a few
        segments, so that retention, compaction or tiered storage has work to do. Return False if
        they already have all the topics that they may create."""
        random, missing = self._random, sorted({*OWN_TOPICS} - {*self._own()})
        if not missing:
            return False
        name, replicas = random.choice(missing), random.randint(self._least, 3)
        await client.create_topic(name, 1, replicas, random.choice(OWN_CONFIGS))
        # The run may end in this moment, and Python warns of a coroutine that has never begun.
        self._cluster.reactor.call_soon(partial(self._begin_fill, name))
        return True

    def _begin_fill(self, name: str) -> None:
        spawn(self._cluster.reactor, self._fill(name), at_once=True)

    async def _fill(self, name: str) -> None:
        client = self._cluster.client()
        client.patience_us = PATIENCE_US
        try:
            for _ in range(4):
                await client.produce(name, 0, self._batch(700))
        except ClientError as error:
            if not error.retriable:
                raise
        finally:
            client.close()

    def _batch(self, size: int) -> bytes:
        now_ms = self._cluster.reactor.wall_ms()
        return bytes(build_batch([Record(key=b"key", value=bytes(size))], base_timestamp=now_ms))

    async def _grow(self, client: SimClient) -> bool:
        counts = Counter(at.topic for at in _partitions(self._image) if at.topic in OWN_TOPICS)
        names = [name for name, count in counts.items() if count < PARTITIONS_MAX]
        if names:
            name = self._random.choice(names)
            await topics.grow(client, name, counts[name] + 1)
        return bool(names)

    async def _trim(self, client: SimClient) -> bool:
        names = self._own()
        return bool(names) and await client.delete_records(self._random.choice(names), 0) > 0

    async def _compact(self, client: SimClient) -> bool:
        names = self._own()
        self._random.shuffle(names)
        for name in names:
            if "compact" in self._image.topic_config(name).get("cleanup.policy", ""):
                return await compaction.request(client, name) > 0
        return False

    async def _import(self, client: SimClient) -> bool:
        """Append a batch at a chosen offset to the topic IMPORTED, through the import API that
        mirrors and restores use. It may leave a gap in the offsets, or advance the log start.
        Sometimes end the import and delete the topic instead."""
        random, partition = self._random, TopicPartition(IMPORTED, 0)
        if self._image.topic(IMPORTED) is None:
            own = {imports.SOURCE: "an operator", "segment.bytes": "1024"}
            await client.create_topic(IMPORTED, 1, random.randint(self._least, 3), own)
        elif random.random() < 0.1:
            await imports.open_topics(client, [IMPORTED])
            await client.delete_topic(IMPORTED)
            return True
        end = await client.list_offsets(IMPORTED, 0)
        base, batch = end + random.choice((0, 5, 2**32)), bytearray(self._batch(700))
        stamp(batch, base, 0)
        piece = imports.ImportPiece(end, batch, base + 1, random.choice((0, end)))
        return bool(results(await imports.append(client, {partition: piece})))

    async def _delay(self, client: SimClient) -> bool:
        """Send two records to a delay topic, which holds records until they are due, and cancel
        one. Sometimes first change the topic to which it delivers, or delete the delay topic
        instead."""
        random, names = self._random, self._own()
        if not names:
            return False
        target = {DELAY_TARGET: random.choice(names)}
        if self._image.topic(DELAY_TOPIC) is None:
            own = {**OWN_CONFIGS[1], **target, "delay.default.ms": "700"}
            await client.create_topic(DELAY_TOPIC, 1, random.randint(self._least, 3), own)
        elif random.random() < 0.1:
            await client.delete_topic(DELAY_TOPIC)
            return True
        elif random.random() < 0.3:
            await configs.alter(client, configs.ConfigOwnerType.TOPIC, {DELAY_TOPIC: target})
        for _ in range(2):
            await client.produce(DELAY_TOPIC, 0, self._batch(700))
        listed = (await delays.describe(client, DELAY_TOPIC, 0, 1)).records
        await delays.cancel(client, DELAY_TOPIC, 0, [each.offset for each in listed])
        return True

    async def _delete(self, client: SimClient) -> bool:
        names = self._own()
        if names:
            await client.delete_topic(self._random.choice(names))
        return bool(names)

    # --- the end

    async def tidy(self) -> None:
        """Undo the throttles, drains and other broker settings that the simulated administrators
        have left, and re-replicate lost replicas until no reassignment is in progress."""
        cluster, client = self._cluster, self._cluster.client()
        await self._require("all brokers are registered", self._are_registered)
        own = dict.fromkeys(map(str, cluster.brokers), dict.fromkeys([*BROKER_CHOICES, DRAIN]))
        await self._set(client, "", dict.fromkeys(BROKER_CHOICES))
        await configs.alter(client, configs.ConfigOwnerType.BROKER, own)
        any_number = {name: {"min.insync.replicas": None} for name in (TOPIC, *self._own())}
        await configs.alter(client, configs.ConfigOwnerType.TOPIC, any_number)
        due_us = cluster.reactor.now_us() + TIDY_US
        client.retry = client.retry._replace(codes=client.retry.codes.difference(GONE))
        while await self._re_replicate_rest(client) or self._moving() or self._is_re_replicating():
            if cluster.reactor.now_us() > due_us:
                raise Violation("unsettled", f"reassignments do not finish: {self._moving()}")
            await self._context.pause(0.2)

    async def _re_replicate_rest(self, client: SimClient) -> bool:
        """Reassign the partitions that still have a replica in a lost directory, and return False
        if there were none.

        A workload may still delete its topics meanwhile, which is no error.
        """
        try:
            return await self._reassign(client, self._re_replications())
        except ClientError as error:
            if error.code not in GONE:
                raise
            return True

    def _is_re_replicating(self) -> bool:
        return any(kind is OperationKind.REPLICAS for kind, _ in self._image.wishes)

    def _are_registered(self) -> bool:
        brokers = self._cluster.brokers.values()
        present = {broker.replica for broker in self._image.unfenced()}
        return all(b.running and b.broker.registered and b.replica in present for b in brokers)

    def _have_votes(self) -> bool:
        controller = self._cluster.controller()
        if controller is None:
            return False
        metadata = controller.broker.metadata
        members, image = metadata.group.node.configuration, metadata.image
        wanted = {self._cluster.brokers[node].replica for node in image.voters}
        return {*members.voters} == wanted and not members.outgoing

    async def _require(self, what: str, condition: Callable[[], bool]) -> None:
        holds = await until(self._cluster, condition, TIDY_US)
        self._context.check_processes()
        if not holds:
            raise Violation("unsettled", f"long after the last fault, it is not true that {what}")

    async def check(self) -> None:
        """Raise Violation if a change of voters is stuck, an undamaged replica is offline, or
        delayed records stay overdue.

        The run compares the replicas' content afterwards.
        """
        cluster, client = self._cluster, self._cluster.client()
        await self._require("the wanted brokers vote", self._have_votes)
        await self._require("the store has the same voters", lambda: store.follows(cluster))
        for broker in cluster.brokers.values():
            for offline in broker.broker.manager.offline.values():
                if (broker.node, offline.topic, offline.partition) in cluster.damaged:
                    continue
                raise Violation(
                    "offline-replica", f"broker {broker.node} has an offline replica: {offline}"
                )
        for topic_partition in _partitions(self._image):
            if topic_partition.topic in OWN_TOPICS:
                await client.produce(
                    topic_partition.topic, topic_partition.partition, self._batch(1)
                )
        if self._image.topic(DELAY_TOPIC) is not None and (names := self._own()):
            # The delay topic may have grown with an earlier target.
            counts = Counter(at.topic for at in _partitions(self._image))
            target = max(names, key=counts.__getitem__)
            if counts[target] < counts[DELAY_TOPIC]:
                await topics.grow(client, target, counts[DELAY_TOPIC])
            await configs.alter(
                client, configs.ConfigOwnerType.TOPIC, {DELAY_TOPIC: {DELAY_TARGET: target}}
            )
            due_us = cluster.reactor.now_us() + TIDY_US
            while (state := await delays.describe(client, DELAY_TOPIC, 0)).overdue:
                if cluster.reactor.now_us() > due_us:
                    raise Violation(
                        "unsettled",
                        f"{state.overdue} records of the delay topic are still not delivered long "
                        f"after their due time: {state.problem}",
                    )
                await self._context.pause(0.2)
        self._context.check_processes()
