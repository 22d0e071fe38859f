"""Topics that are filled with another log's batches, on simulated brokers."""

from random import Random

import pytest

from metadata.cluster.records import Acl
from metadata.cluster.scram_credentials import ScramMechanism, credential
from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import (
    ClientError,
    TopicPartition,
    compaction,
    configs,
    imports,
    offsets,
    results,
    topics,
    users,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ShareConsumer
from partitions.clients.kafka.imports import SOURCE, Filled, ImportPiece
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch, imported, iter_records, split_batches
from partitions.testing.copies import check_copies, settle
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.soak import first
from tests.kits.waiting import run_until
from tests.partitions.clients.tools.admin.tiered_topics import allow_only
from tests.partitions.sim.tiered_cluster import started

PLACE = TopicPartition("t", 0)
SECOND_US = 1_000_000
FOREIGN = {"producer_id": 0, "producer_epoch": 5, "base_sequence": 77, "transactional": True}
KINDS = {
    "plain": {},
    "compacted": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"},
    "tiered": {"remote.storage.enable": "true", "local.retention.bytes": "1"},
}


def record(offset, time=EPOCH_MS):
    return Record(offset, time, b"key %d" % offset, b"%200d" % offset, (("h", b"v"),))


def batch(*numbers, time=EPOCH_MS):
    records = [record(number, time) for number in numbers]
    return bytes(build_batch(records, base_timestamp=time, base_offset=numbers[0], **FOREIGN))


def fill(cluster, client, *piece):
    return results(cluster.run(imports.append(client, {PLACE: ImportPiece(*piece)})))[PLACE]


def wait(cluster, seconds):
    later_us = cluster.reactor.now_us() + seconds * SECOND_US
    run_until(cluster, lambda: cluster.reactor.now_us() > later_us)


async def read(client, offset=None):
    """As Sarama 1.38 does, which goes on after the first offset of an empty batch."""
    client.read_committed = True
    found, end = [], await client.list_offsets("t", 0)
    offset = await client.list_offsets("t", 0, offsets.EARLIEST) if offset is None else offset
    while offset < end:
        before = offset
        for header, data in split_batches((await client.fetch("t", 0, offset)).records):
            found += [each for each in iter_records(data) if each.offset >= before]
            offset = header.next_offset if header.records_count else header.base_offset + 1
        assert offset > before, "the consumer stalls"
    return found


def source_log(random):
    """Batches with gaps of all sizes, as lists of offsets."""
    offset, found = random.choice((0, 7, 2**31 - 3, 5 * 10**10)), []
    for _ in range(40):
        numbers = sorted(random.sample(range(offset, offset + 5), random.randint(1, 4)))
        found.append(numbers)
        offset = numbers[-1] + 1 + random.choices((0, 1, 1000, 2**32), (10, 5, 3, 1))[0]
    return found


def check_a_copy_under_faults(seed):
    random = Random(seed)
    kind = list(KINDS)[seed % 3]
    cluster, client = started(seed, 3, KINDS[kind] | {"retention.ms": "-1"})
    log, pieces, offset = source_log(random), [], 0
    for at in range(0, len(log), 4):
        some, start = log[at : at + 4], log[at // 4][0]
        data = b"".join([batch(*numbers) for numbers in some])
        pieces.append(ImportPiece(offset, data, some[-1][-1] + 1, start))
        offset = pieces[-1].end
    for at, piece in enumerate(pieces):
        work = cluster.spawn(imports.append(client, {PLACE: piece}))
        pause_us = cluster.reactor.now_us() + random.randrange(4000)
        cluster.reactor.run_until(lambda: False, limit_us=pause_us)
        fault, leader = random.randrange(4), cluster.leader("t", 0)
        if leader is not None and fault == 0:
            cluster.cut_off(leader.node)
        elif leader is not None and fault == 1:
            leader.kill()  # it stays away while the log's start moves, and needs a snapshot
        elif fault == 2:
            for broker in cluster.running():
                broker.crash()
        if fault != 1 or len(cluster.running()) < 2:
            cluster.start()
        if fault == 0:
            wait(cluster, 2)
            cluster.heal()
        run_until(cluster, lambda work=work: work.done)
        assert results(work.value)[PLACE] == Filled(piece.log_start, piece.end)
        assert fill(cluster, client, *pieces[random.randint(0, at)]).end == piece.end
    cluster.start()
    wait(cluster, 3)
    wanted = [record(n) for numbers in log for n in numbers if n >= pieces[-1].log_start]
    assert cluster.run(read(client)) == wanted
    cluster.run(settle(cluster, "t", 1))
    check_copies(cluster, "t", 1)
    for replica in cluster.replicas("t", 0).values():
        assert (replica.active_producers(), replica.last_stable_offset) == ([], offset)
        assert replica.log.compacted.files or kind != "compacted"
        assert replica.tiered_end_offset or kind != "tiered"
    assert not cluster.offline("t", 0)
    cluster.run(imports.open_topics(client, ["t"]))
    assert cluster.run(client.produce("t", 0, plain())) == offset


def plain():
    return bytes(build_batch([Record(key=b"k", value=b"v")], base_timestamp=EPOCH_MS))


@pytest.mark.parametrize("seed", first(3, range(90)))
def test_a_copy_is_exact_whatever_fails(seed):
    check_a_copy_under_faults(seed)


def test_offsets_by_time_and_reads_inside_gaps():
    cluster, client = started()
    data = batch(100, 102) + batch(500, time=EPOCH_MS + 9)
    assert fill(cluster, client, 0, data, 900, 101) == (101, 900)
    for time, offset in (
        (offsets.EARLIEST, 101),
        (0, 102),
        (EPOCH_MS + 1, 500),
        (-3, 500),
        (-1, 900),
    ):
        assert cluster.run(client.list_offsets("t", 0, time)) == offset
    for offset, wanted in ((101, [102, 500]), (300, [500]), (501, []), (899, [])):
        assert [each.offset for each in cluster.run(read(client, offset))] == wanted


def test_a_log_that_ends_inside_a_batch_gets_its_rest_and_many_batches_take_several_requests():
    cluster, client = started(own={"segment.bytes": "10000000", "max.message.bytes": "100"})
    assert fill(cluster, client, 0, b"", 11, 11) == (11, 11)
    numbers = range(20, 20 + 2 * (imported.BATCHES_MAX + 1), 2)
    data = batch(10, 11, 12) + b"".join(map(batch, numbers))
    assert fill(cluster, client, 0, data, 9000) == (11, 9000)
    assert cluster.run(read(client)) == [record(n) for n in (11, 12, *numbers)]


def check_that_nothing_else_takes_an_offset():
    cluster, client = started(nodes=3)
    with pytest.raises(ClientError, match="would be missing"):
        fill(cluster, client, 5, batch(5), 6)
    with pytest.raises(ClientError, match=r"being filled.*POLICY_VIOLATION"):
        cluster.run(client.produce("t", 0, plain()))
    producer = cluster.transactional_producer("tx", version=1)
    cluster.run(producer.start())
    cluster.run(producer.add([("t", 0)]))
    cluster.run(producer.end(commits=True))
    wait(cluster, 1)
    assert fill(cluster, client, 0, b"", 0) == (0, 0)
    return cluster, client


def test_a_topic_is_filled_or_open_and_never_both():
    cluster, client = check_that_nothing_else_takes_an_offset()
    whole = wire.alter_configs.AlterConfigsResource(resource_type=2, resource_name="t")
    cluster.run(
        client.request(imports.ANY, wire.alter_configs.AlterConfigsRequest(resources=[whole]))
    )
    assert cluster.run(imports.sources(client, ["t"])) == {"t": "a test"}
    with pytest.raises(ClientError, match="created again"):
        client.retry = client.retry._replace(timeout_s=1)
        fill(cluster, client, 0, b"", 0, 0, b"another topic id")
    for _ in range(2):
        cluster.run(imports.open_topics(client, ["t"]))
    assert cluster.run(client.produce("t", 0, plain())) == 0
    with pytest.raises(ClientError, match="open for producers"):
        fill(cluster, client, 0, batch(1), 2)
    with pytest.raises(ClientError, match="only be given when a topic is created"):
        cluster.run(configs.alter(client, ConfigOwnerType.TOPIC, {"t": {SOURCE: "again"}}))
    with pytest.raises(ClientError, match="INVALID"):
        cluster.run(topics.create(client, "__consumer_offsets", 1, 1, {SOURCE: "x"}))


def test_retention_waits_until_the_topic_is_opened():
    cluster, client = started(own={"retention.ms": "1000"})
    fill(cluster, client, 0, batch(3, time=5) + batch(9, time=5), 10)
    wait(cluster, 3)
    assert len(cluster.run(read(client))) == 2
    cluster.run(imports.open_topics(client, ["t"]))
    run_until(cluster, lambda: cluster.replicas("t", 0)[1].log_start_offset == 10)


def test_compaction_keeps_the_latest_of_batches_that_were_compacted_before():
    cluster, client = started(own=KINDS["compacted"])

    def keyed(*pairs):
        records = [Record(n, EPOCH_MS, key, b"v", ()) for n, key in pairs]
        return bytes(build_batch(records, base_timestamp=EPOCH_MS, base_offset=pairs[0][0]))

    data = keyed((2, b"a"), (9, b"b"), (30, b"c")) + keyed((2**33, b"b"), (2**33 + 8, b"d"))
    fill(cluster, client, 0, data, 2**33 + 99)
    cluster.run(compaction.request(client, "t"))
    wait(cluster, 3)
    assert [each.offset for each in cluster.run(read(client))] == [2, 30, 2**33, 2**33 + 8]


def test_a_queue_passes_over_gaps():
    cluster, client = started(nodes=3)
    wanted = [2**33 + n for n in (1, 4, 9000, 2**32)]
    fill(cluster, client, 0, batch(*wanted[:2]) + batch(wanted[2]) + batch(wanted[3]), 2**34, 2**33)

    async def work():
        earliest = {"q": {"share.auto.offset.reset": "earliest"}}
        await configs.alter(client, ConfigOwnerType.GROUP, earliest)
        worker, found = ShareConsumer(client, "q", "worker", "t", lambda error: None), []
        while (await progress.positions(client, "q", GroupProtocol.SHARE)).get(PLACE, [0])[
            0
        ] < 2**34:
            for message in await worker.fetch(1, 0.2):
                found.append(message.record.offset)
                await worker.acknowledge(message, ACCEPT)
        return found

    assert cluster.run(work()) == wanted


def test_only_super_users_export_credentials_and_an_import_keeps_them():
    keys = credential(ScramMechanism.SCRAM_SHA_256, bytes(32), b"salt", 4096)
    given = [users.Credential(user="ann", mechanism=1, **keys._asdict())]
    cluster, client = started()
    cluster.run(users.import_credentials(client, given))
    assert cluster.run(users.export_credentials(client)) == given
    with pytest.raises(ClientError, match="wrong length"):
        cluster.run(users.import_credentials(client, [given[0]._replace(server_key=b"short")]))
    rules = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    cluster, client = started(settings=rules | {"allow.everyone.if.no.acl.found": "true"})
    with pytest.raises(ClientError, match="only a super user"):
        cluster.run(users.export_credentials(client))
    allow_only(cluster, Acl(2, "t", 3, "User:*", "*", 3, 3))  # READ
    with pytest.raises(ClientError, match="TOPIC_AUTHORIZATION_FAILED"):
        fill(cluster, client, 0, batch(0), 1)


def keeps_producers(monkeypatch):
    monkeypatch.setattr(imported, "_without_producer", bytearray)


def repeats(monkeypatch):
    real = imported.continuation
    monkeypatch.setattr(
        "partitions.broker.api.data.import_batches.continuation",
        lambda log_end, offset, *piece: real(min(log_end, offset), offset, *piece),
    )


def answers_before_the_commit(monkeypatch):
    def at_once(self, end, wanted, outcome, on_done):
        self._reactor.call_soon(lambda: on_done(outcome))

    monkeypatch.setattr(PartitionReplica, "_answer_when_committed", at_once)


def shows_long_empty_batches(monkeypatch):
    monkeypatch.setattr("partitions.broker.storage.reading.condensed", bytes)
    monkeypatch.setattr(
        "partitions.broker.replicas.replica.is_one_empty_batch", lambda batches: False
    )


@pytest.mark.guard
@pytest.mark.parametrize(
    "mutant", [keeps_producers, repeats, answers_before_the_commit, shows_long_empty_batches]
)
def test_mutants_of_the_copy_are_caught(mutant, monkeypatch):
    mutant(monkeypatch)
    with pytest.raises((AssertionError, ClientError)):
        for seed in range(6):
            check_a_copy_under_faults(seed)


def test_a_silent_gap_is_caught(monkeypatch):
    real = imported.continuation
    monkeypatch.setattr(
        "partitions.broker.api.data.import_batches.continuation",
        lambda log_end, offset, *piece: real(log_end, min(log_end, offset), *piece),
    )
    with pytest.raises(pytest.fail.Exception, match="DID NOT RAISE"):
        check_that_nothing_else_takes_an_offset()
