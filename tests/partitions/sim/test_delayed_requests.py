"""Without KIP-890, a request acts only on the transaction in which it was sent.

A delayed request is one that a story sends once, on a connection that the producer has given up.
"""

from inspect import iscoroutinefunction

import pytest

from partitions.broker.api.consumer_groups import offset_commit
from partitions.broker.api.data import produce
from partitions.broker.api.discovery import find_coordinator
from partitions.broker.api.transactions import end_txn
from partitions.broker.coordinators.transactions import transaction
from partitions.broker.coordinators.transactions.connections import TransactionConnections
from partitions.broker.replicas.producer_connections import ProducerConnections
from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import CoordinatorDestination, KeyType, TopicPartition, records
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.network import address_of
from partitions.testing.reading import visible
from partitions.testing.transactions import SimCommitter
from raftlog.engine.transfer_backoff import TransferBackoff
from tests.kits.mutants import caught

TOPIC, GROUP = "words", "readers"
SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}
OK, AGAIN, ABORT = ErrorCode.NONE, ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.UNKNOWN_PRODUCER_ID
LOADING = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
KAFKAJS_PRODUCE, KAFKAJS_OFFSETS, KAFKAJS_END = 7, 1, 1
"""The versions that KafkaJS sends."""


class World:
    """A producer that has committed `first` with sequence 0, and has begun its next transaction."""

    def __init__(self):
        self.cluster = SimCluster(1, settings=SETTINGS)
        self.cluster.start()
        self.producer = self.cluster.transactional_producer("x", 1)

    async def start(self):
        await self.cluster.client().create_topic(TOPIC, 1, 3)
        await self.producer.start()
        await self.producer.add([(TOPIC, 0)])
        await self.producer.produce(TOPIC, 0, self._batch(0, b"first"))
        await self.producer.commit_offsets(SimCommitter(GROUP), {(TOPIC, 0): 1})
        await self.next(commits=True)

    async def next(self, *, commits):
        await self.producer.end(commits=commits)
        await self.producer.add([(TOPIC, 0)])
        adding = wire.add_offsets_to_txn.AddOffsetsToTxnRequest(**self._names, group_id=GROUP)
        await self.producer.request(self._coordinator, adding)

    @property
    def _coordinator(self):
        return CoordinatorDestination("x", KeyType.TRANSACTION)

    @property
    def _names(self):
        producer_id, epoch = self.producer.identity
        return {"transactional_id": "x", "producer_id": producer_id, "producer_epoch": epoch}

    def _batch(self, sequence, *values):
        producer_id, epoch = self.producer.identity
        batch = build_batch(
            [Record(value=value) for value in values],
            base_timestamp=self.cluster.reactor.wall_ms(),
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=sequence,
            transactional=True,
        )
        return bytes(batch)

    def leader(self, topic):
        return self.cluster.leader(topic, 0).node

    def follower(self, topic):
        return self.leader(topic) % 3 + 1

    async def connect(self, node):
        connection = self.producer.network.connection(address_of(node))
        await connection.open(1)
        await self.cluster.sleep(10_000)
        return connection

    async def move(self, topic, node):
        group = self.cluster.replicas(topic, 0)[self.leader(topic)].group_handle
        successor = next(each for each in group.node.configuration.voters if each.node == node)
        TransferBackoff(self.cluster.reactor).start(group, successor)
        await self.cluster.sleep(500_000)
        assert self.leader(topic) == node

    async def write(self, connection, sequence, *values, version=9):
        batch = self._batch(sequence, *values)
        request = records.produce_request(self.producer, TopicPartition(TOPIC, 0), batch, "x")
        response = await connection.request(request, version, 30)
        return response.responses[0].partition_responses[0].error_code

    async def offset(self, connection, offset, version=3):
        types = wire.txn_offset_commit
        part = types.TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
        topic = types.TxnOffsetCommitRequestTopic(name=TOPIC, partitions=[part])
        request = types.TxnOffsetCommitRequest(**self._names, group_id=GROUP, topics=[topic])
        response = await connection.request(request, version, 30)
        return response.topics[0].partitions[0].error_code

    async def look_up(self, connection):
        await connection.request(wire.metadata.MetadataRequest(topics=[]), 6, 30)

    async def find_coordinator(self, connection, name="x"):
        request = wire.find_coordinator.FindCoordinatorRequest(
            key=name, key_type=KeyType.TRANSACTION
        )
        return (await connection.request(request, 2, 30)).node_id

    async def restart(self, node):
        await self.cluster.brokers[node].stop()
        self.cluster.brokers[node].start()
        await self.cluster.sleep(5_000_000)

    async def ends(self, connection, version=KAFKAJS_END):
        request = wire.end_txn.EndTxnRequest(**self._names, committed=True)
        try:
            return (await connection.request(request, version, 30)).error_code == OK
        except ConnectionError:
            return False

    async def committed(self):
        """Commit, and return the values after `first`."""
        await self.producer.end(commits=True)
        return [record.value for record in await visible(self.cluster.client(), TOPIC)][1:]


async def delayed_batches_of_an_aborted_transaction(world):
    dead = await world.connect(world.leader(TOPIC))
    assert await world.write(dead, 1, b"aborted") == OK
    await world.next(commits=False)
    assert await world.write(dead, 2, b"delayed") == AGAIN
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 2, b"second") == OK
    assert await world.write(dead, 3, b"delayed too") == AGAIN
    assert await world.committed() == [b"second"]


async def a_live_connection_pays_one_retry_after_an_abort(world):
    live = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert [await world.write(live, n, b"%d" % n) for n in (1, 2, 1, 2)] == [AGAIN, AGAIN, OK, OK]
    await world.next(commits=True)
    assert await world.write(live, 3, b"3") == OK
    assert await world.committed() == [b"1", b"2", b"3"]


async def a_retry_that_is_delayed_beyond_an_abort(world):
    dead = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert await world.write(dead, 1, b"aborted") == AGAIN
    await world.next(commits=False)
    assert await world.write(dead, 1, b"aborted") == AGAIN


async def a_delayed_batch_at_a_leader_that_has_missed_the_abort(world):
    former = world.leader(TOPIC)
    dead = await world.connect(former)
    assert await world.write(dead, 1, b"aborted") == OK
    await world.move(TOPIC, world.follower(TOPIC))
    await world.next(commits=False)
    await world.move(TOPIC, former)
    assert await world.write(dead, 2, b"delayed") == AGAIN


async def reused_sequences(world):
    assert await world.write(await world.connect(world.leader(TOPIC)), 1, b"a", b"b") == OK
    await world.next(commits=False)
    await world.move(TOPIC, world.follower(TOPIC))
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 1, b"c", b"d") == ABORT
    assert await world.write(live, 2, b"d", b"e") == ABORT
    assert await world.write(live, 1, b"c") == ABORT


async def the_batch_behind_one_with_reused_sequences(world):
    """Its success would make librdkafka report the one before it as written."""
    assert await world.write(await world.connect(world.leader(TOPIC)), 1, b"aborted") == OK
    await world.next(commits=False)
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 1, b"a") == ABORT
    assert await world.write(live, 2, b"b") != OK


async def reused_sequences_at_a_deposed_leader(world):
    former = world.leader(TOPIC)
    if world.leader(TRANSACTION_STATE) == former:
        await world.move(TRANSACTION_STATE, world.follower(TOPIC))
    live = await world.connect(former)
    assert await world.write(live, 1, b"aborted") == OK
    for node in world.cluster.brokers.keys() - {former}:
        world.cluster.cut_link(former, node)
    # It cannot know whether another leader has aborted the transaction.
    assert await world.write(live, 1, b"second") != OK


async def an_ordinary_retry_after_a_failover(world):
    assert await world.write(await world.connect(world.leader(TOPIC)), 1, b"second") == OK
    await world.move(TOPIC, world.follower(TOPIC))
    assert await world.write(await world.connect(world.leader(TOPIC)), 1, b"second") == OK
    assert await world.committed() == [b"second"]


async def kafkajs_is_not_refused_after_an_abort_or_a_failover(world):
    """Its retry spreads the records anew, and loses some."""
    successor = world.follower(TOPIC)
    first, second = await world.connect(world.leader(TOPIC)), await world.connect(successor)
    await world.next(commits=False)
    assert await world.write(first, 1, b"1", version=KAFKAJS_PRODUCE) == OK
    await world.move(TOPIC, successor)
    assert await world.write(second, 2, b"2", version=KAFKAJS_PRODUCE) == OK
    await world.next(commits=True)
    assert await world.write(await world.connect(successor), 3, b"3", version=KAFKAJS_PRODUCE) == OK
    assert await world.write(second, 4, b"delayed", version=KAFKAJS_PRODUCE) == AGAIN
    assert await world.committed() == [b"1", b"2", b"3"]


async def an_old_client_must_abort_if_a_delayed_batch_was_believed(world):
    dead = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert await world.write(dead, 1, b"delayed", version=KAFKAJS_PRODUCE) == OK
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 1, b"second", version=KAFKAJS_PRODUCE) == ABORT


async def an_old_client_must_abort_if_only_its_first_batch_equals_a_delayed_one(world):
    dead = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert await world.write(dead, 1, b"same", version=KAFKAJS_PRODUCE) == OK
    assert await world.write(dead, 2, b"delayed", version=KAFKAJS_PRODUCE) == OK
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 1, b"same", version=KAFKAJS_PRODUCE) == OK
    assert await world.write(live, 2, b"other", version=KAFKAJS_PRODUCE) == ABORT


async def an_old_client_repeats_a_batch_that_was_believed(world):
    lost = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert await world.write(lost, 1, b"second", version=KAFKAJS_PRODUCE) == OK
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 1, b"second", version=KAFKAJS_PRODUCE) == OK
    assert await world.committed() == [b"second"]


async def an_old_client_repeats_all_batches_that_were_in_flight(world):
    """librdkafka before 2.4 has up to five."""
    lost = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    for number in range(1, 7):
        assert await world.write(lost, number, b"%d" % number, version=KAFKAJS_PRODUCE) == OK
    live = await world.connect(world.leader(TOPIC))
    for number in range(2, 8):
        assert await world.write(live, number, b"%d" % number, version=KAFKAJS_PRODUCE) == OK
    assert await world.committed() == [b"%d" % number for number in range(1, 8)]


async def an_old_client_goes_on_with_a_new_connection(world):
    lost = await world.connect(world.leader(TOPIC))
    await world.next(commits=False)
    assert await world.write(lost, 1, b"1", version=KAFKAJS_PRODUCE) == OK
    live = await world.connect(world.leader(TOPIC))
    assert await world.write(live, 2, b"2", version=KAFKAJS_PRODUCE) == OK
    assert await world.committed() == [b"1", b"2"]


async def a_delayed_duplicate_costs_an_old_client_nothing(world):
    dead, live = [await world.connect(world.leader(TOPIC)) for _ in range(2)]
    await world.next(commits=False)
    assert await world.write(dead, 0, b"first", version=KAFKAJS_PRODUCE) == ABORT
    assert await world.write(live, 1, b"second", version=KAFKAJS_PRODUCE) == OK
    assert await world.committed() == [b"second"]


async def delayed_offsets_of_a_committed_transaction(world):
    dead = await world.connect(world.leader(CONSUMER_OFFSETS))
    live = await world.connect(world.leader(CONSUMER_OFFSETS))
    assert await world.offset(live, 2) == OK
    await world.next(commits=True)
    assert await world.offset(live, 3) == OK
    assert await world.offset(dead, 2) == LOADING


async def offsets_are_repeated_after_an_abort(world):
    live = await world.connect(world.leader(CONSUMER_OFFSETS))
    await world.next(commits=False)
    assert await world.offset(live, 2, KAFKAJS_OFFSETS) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert await world.offset(live, 2, KAFKAJS_OFFSETS) == OK


async def delayed_offsets_at_a_coordinator_that_has_missed_their_retry(world):
    former = world.leader(CONSUMER_OFFSETS)
    dead = await world.connect(former)
    assert await world.offset(dead, 2) == OK
    await world.move(CONSUMER_OFFSETS, world.follower(CONSUMER_OFFSETS))
    await world.next(commits=True)
    await world.move(CONSUMER_OFFSETS, former)
    assert await world.offset(dead, 2) == LOADING


async def kafkajs_commits_at_each_new_coordinator(world):
    connections = {node: await world.connect(node) for node in world.cluster.brokers}
    for _ in range(2):
        successor = world.follower(TRANSACTION_STATE)
        await world.look_up(connections[successor])
        await world.move(TRANSACTION_STATE, successor)
        assert await world.ends(connections[successor])
        await world.next(commits=True)


async def a_client_that_names_its_software_is_not_taken_for_kafkajs(world):
    """A wrong guess of FindCoordinator may have brought its last EndTxn to this connection."""
    successor = world.follower(TRANSACTION_STATE)
    dead = await world.connect(successor)
    named = wire.api_versions.ApiVersionsRequest(
        client_software_name="sarama", client_software_version="1"
    )
    await dead.request(named, 3, 30)
    await world.look_up(dead)
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, successor)
    assert not await world.ends(dead)
    assert await world.ends(await world.connect(successor))


async def an_old_java_client_is_not_taken_for_kafkajs(world):
    """It counts its requests across connections, so its ApiVersions has a higher number."""
    successor = world.follower(TRANSACTION_STATE)
    of_java, of_kafkajs = await world.connect(successor), await world.connect(successor)
    await world.look_up(of_java)
    for connection in of_java, of_kafkajs:
        await connection.request(wire.api_versions.ApiVersionsRequest(), 2, 30)
        await world.look_up(connection)
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, successor)
    assert not await world.ends(of_java)
    assert await world.ends(of_kafkajs)


async def no_coordinator_is_guessed_for_a_client_that_looks_like_kafkajs(world):
    """Its EndTxn could wait on the guessed broker's connection, until that broker has the role."""
    coordinator, alone = world.leader(TRANSACTION_STATE), world.follower(TRANSACTION_STATE)
    old, named = await world.connect(alone), await world.connect(alone)
    request = wire.api_versions.ApiVersionsRequest(
        client_software_name="a", client_software_version="1"
    )
    await named.request(request, 3, 30)
    world.cluster.cut_off(alone)
    for_old, for_named = set(), set()
    for _ in range(15):
        await world.cluster.sleep(1_000_000)
        for_old.add(await world.find_coordinator(old))
        for_named.add(await world.find_coordinator(named))
    assert for_old <= {coordinator, -1}
    assert for_named - {-1} == {1, 2, 3} - {alone}


async def kafkajs_commits_at_a_restarted_coordinator_that_has_the_role_again(world):
    former = world.leader(TRANSACTION_STATE)
    await world.restart(former)
    before, after = await world.connect(former), await world.connect(former)
    assert await world.find_coordinator(before) != former
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, former)
    assert await world.ends(before)
    await world.move(TRANSACTION_STATE, world.follower(TRANSACTION_STATE))
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, former)
    assert await world.find_coordinator(after) == former
    assert await world.ends(after)


async def a_transaction_keeps_its_connection_when_the_coordinator_returns(world):
    former = world.leader(TRANSACTION_STATE)
    own = await world.producer.connect(address_of(former))
    await world.move(TRANSACTION_STATE, world.follower(TRANSACTION_STATE))
    await world.move(TRANSACTION_STATE, former)
    assert await world.ends(own, version=3)


async def a_delayed_end_at_a_coordinator_that_has_missed_its_retry(world):
    former = world.leader(TRANSACTION_STATE)
    used_before = await world.connect(former)
    await world.find_coordinator(used_before)
    await world.move(TRANSACTION_STATE, world.follower(TRANSACTION_STATE))
    opened_after, of_a_newer_client = await world.connect(former), await world.connect(former)
    await world.find_coordinator(of_a_newer_client)
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, former)
    assert not await world.ends(used_before)
    assert not await world.ends(opened_after)
    assert not await world.ends(of_a_newer_client, version=3)


async def a_delayed_end_of_a_client_that_has_missed_the_move(world):
    """It has learned of the former coordinator by a lookup alone."""
    former = world.follower(TRANSACTION_STATE)
    await world.move(TRANSACTION_STATE, former)
    await world.move(TRANSACTION_STATE, world.follower(TRANSACTION_STATE))
    await _end_is_refused_when_the_role_returns(world, former)


async def a_delayed_end_of_a_client_that_has_missed_the_restart(world):
    former = world.follower(TRANSACTION_STATE)
    await world.move(TRANSACTION_STATE, former)
    await world.producer.commit_offsets(SimCommitter(GROUP), {(TOPIC, 0): 2})  # adds nothing new
    await world.restart(former)
    await _end_is_refused_when_the_role_returns(world, former)


async def _end_is_refused_when_the_role_returns(world, former):
    dead = await world.connect(former)
    await world.look_up(dead)
    await world.find_coordinator(dead, "another id")
    await world.next(commits=True)
    await world.move(TRANSACTION_STATE, former)
    assert not await world.ends(dead)


async def a_delayed_end_on_a_connection_that_was_in_use(world):
    dead = await world.connect(world.leader(TRANSACTION_STATE))
    await world.find_coordinator(dead)
    await world.next(commits=True)
    assert not await world.ends(dead)


def play(story):
    world = World()
    world.cluster.run(world.start())
    world.cluster.run(story(world))


STORIES = [each for each in list(globals().values()) if iscoroutinefunction(each)]
STORIES = [each for each in STORIES if each.__module__ == __name__ and each.__name__[0] != "_"]


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_story(story):
    play(story)


MUTANTS = [
    (
        find_coordinator._found,
        "not is_like_kafkajs",
        "True",
        no_coordinator_is_guessed_for_a_client_that_looks_like_kafkajs,
    ),
    (ProducerConnections.ended, "not commits", "False", delayed_batches_of_an_aborted_transaction),
    (
        ProducerConnections.admits,
        " or refusal in known.refused",
        "",
        a_live_connection_pays_one_retry_after_an_abort,
    ),
    (
        ProducerConnections.used,
        "now_us, now_us",
        "0, now_us",
        delayed_offsets_of_a_committed_transaction,
    ),
    (
        ProducerConnections.believes,
        "repeated not in known.believed",
        "False",
        an_old_client_must_abort_if_a_delayed_batch_was_believed,
    ),
    (
        ProducerConnections.__init__,
        "self._since_us = now_us",
        "self._since_us = 0",
        a_delayed_batch_at_a_leader_that_has_missed_the_abort,
    ),
    (PartitionReplica._check_not_reused, "header.transactional", "False", reused_sequences),
    (
        PartitionReplica._answer_if_leading,
        "outcome.error is ErrorCode.NONE",
        "False",
        reused_sequences_at_a_deposed_leader,
    ),
    (
        produce._Produce._check_delayed,
        "after_refused is not None",
        "False",
        the_batch_behind_one_with_reused_sequences,
    ),
    (
        produce._Produce._check_delayed,
        ">= SAFE_RETRY_VERSION",
        ">= 0",
        kafkajs_is_not_refused_after_an_abort_or_a_failover,
    ),
    (
        offset_commit.commit_in_transaction,
        "error = check_delayed()",
        "pass",
        delayed_offsets_at_a_coordinator_that_has_missed_their_retry,
    ),
    (
        TransactionConnections.resigned,
        "self._lookups.clear()",
        "pass",
        a_delayed_end_at_a_coordinator_that_has_missed_its_retry,
    ),
    (
        TransactionConnections.may_end,
        "_key(transaction) in self._connections",
        "False",
        a_delayed_end_on_a_connection_that_was_in_use,
    ),
    (
        TransactionConnections.may_end,
        "self._has_resigned",
        "False",
        a_delayed_end_of_a_client_that_has_missed_the_move,
    ),
    (
        TransactionConnections.may_end,
        "== hash(name)",
        "is not None",
        a_delayed_end_of_a_client_that_has_missed_the_move,
    ),
    (
        transaction.served_by,
        " | {node}",
        "",
        a_delayed_end_of_a_client_that_has_missed_the_restart,
    ),
    (
        TransactionConnections.may_end,
        "not had_role",
        "False",
        kafkajs_commits_at_each_new_coordinator,
    ),
    (
        TransactionConnections.may_end,
        "== hash(name)",
        "== ()",
        kafkajs_commits_at_a_restarted_coordinator_that_has_the_role_again,
    ),
    (
        end_txn.handle,
        ">= REPEATED_VERSION",
        "< 0",
        a_delayed_end_at_a_coordinator_that_has_missed_its_retry,
    ),
    (
        end_txn.handle,
        "context.is_not_kafkajs",
        "False",
        a_client_that_names_its_software_is_not_taken_for_kafkajs,
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(("function", "right", "wrong", "story"), MUTANTS)
def test_mutant(function, right, wrong, story):
    with caught(function, right, wrong):
        play(story)
