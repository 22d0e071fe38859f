"""Prints what a group coordinator makes of seeded records and commits, many of them malformed.

`record_loops.py` runs this, so both builds must print the same.
"""

import zlib
from random import Random

from partitions.broker.coordinators.groups import records
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, KeyKind
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot, MemberSnapshot
from partitions.broker.coordinators.groups.epoch_times import EpochTimes
from partitions.broker.coordinators.groups.offsets import CommittedGroups, expired
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    GroupValue,
    OffsetKey,
)
from partitions.broker.coordinators.runtime.loading import Loader
from partitions.broker.coordinators.runtime.open_changes import OpenChanges
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.clients.kafka import CoordinatorDestination, offsets
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import (
    Codec,
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    parse_header,
    stamp,
)
from partitions.testing import SimCluster
from tests.kits.broker.fakes import FakeReplica, ManualReactor

NUMBERS = (-(2**63), -1, 0, 5, 2**62 - 1, 2**62, 2**63 - 1)
"""Compiled code keeps integers from 2**62 on in another form."""
EPOCHS = (-(2**31), -1, 0, 7, 2**31 - 1)
TEXTS = ("", "g", "grüppe", "n" * 126, "n" * 127, "long" * 80)


def mutated(random, data, share):
    if not data or random.random() >= share:
        return data
    at = random.randrange(min(len(data), random.choice((4, 24, 10**6))))
    replacement = random.choice((b"", b"\xff\xff", b"\x00", b"\x01", b"\x80", random.randbytes(1)))
    rest = data[at + max(len(replacement), 1) :] if random.random() < 0.9 else b""
    return data[:at] + replacement + rest


def offset_value(random):
    return CommittedOffset(
        offset=random.choice(NUMBERS),
        leader_epoch=random.choice(EPOCHS),
        metadata=random.choice(TEXTS),
        commit_ms=random.choice(NUMBERS),
        expire_ms=random.choice((-1, -1, -1, 99, 2**63 - 1)),
        topic_id=random.choice((b"", bytes(16), b"t" * 16, b"\xff" * 16)),
        history_epoch=random.choice((0, 0, 0, 2**31 - 1)),
    )


def group_value(random):
    member = MemberSnapshot(
        member_id=random.choice(TEXTS),
        group_instance_id=random.choice((None, "instance")),
        client_id="client",
        client_host="host",
        rebalance_timeout_ms=random.choice(EPOCHS),
        session_timeout_ms=random.choice(EPOCHS),
        subscription=random.randbytes(random.randrange(4)),
        assignment=random.randbytes(random.randrange(4)),
    )
    members = (member,) * random.randrange(3)
    leader = random.choice((None, member.member_id))
    snapshot = GroupSnapshot("consumer", random.choice(EPOCHS), "range", leader, members)
    return records.encode_group(GroupValue(snapshot, random.choice(NUMBERS)))


def mutated_record(random, share):
    """Return a key and a value of `__consumer_offsets`, each malformed with this probability."""
    group, choice = random.choice(TEXTS), random.random()
    if choice < 0.6:
        key = OffsetKey(group, random.choice("tü"), random.choice(EPOCHS))
        value = offset_value(random)
    elif choice < 0.8:
        key, value = GroupKey(group), group_value(random)
    else:
        key = ConsumerKey(group, random.choice(list(KeyKind)), random.choice(TEXTS))
        value = random.randbytes(8)
    value = None if random.random() < 0.1 else records.encode_value(value)
    return mutated(random, records.encode_key(key), share), mutated(random, value, share)


def next_batch(random, timestamp):
    """Return a batch outside transactions, a batch of a transaction, or a marker."""
    producer = random.choice((-1, -1, 1, 2))
    if producer > 0 and random.random() < 0.5:
        marker = EndTxnMarker(random.choice(list(ControlType)), 1)
        return build_end_txn_marker(
            marker, producer_id=producer, producer_epoch=0, timestamp=timestamp
        )
    pairs = [mutated_record(random, 0.02) for _ in range(random.choice((1, 6, 20)))]
    return build_batch(
        [Record(key=key, value=value) for key, value in pairs],
        base_timestamp=timestamp,
        codec=random.choice((Codec.NONE, Codec.NONE, Codec.LZ4)),
        producer_id=producer,
        producer_epoch=min(producer, 0),
        transactional=producer > 0,
    )


def mutated_log(random):
    """Its start may lie within a batch."""
    log = FakeReplica(CONSUMER_OFFSETS, bytes(16), 0, 1)
    for timestamp in range(random.randint(1, 15)):
        batch = next_batch(random, timestamp)
        stamp(batch, log.end_offset, 1)
        log.batches.append(bytes(batch))
        log.end_offset += parse_header(batch).span
    log.high_watermark = log.end_offset
    log.log_start_offset = random.choice((0, random.randrange(log.end_offset)))
    return log


def decoded_and_encoded(key, value):
    change = records.decode(key, value)
    if change is None:
        return None
    encoded = records.encode_key(change.key), records.encode_value(change.value)
    return change, encoded, records.size_of(change), records.is_as_written(key)


def loaded(log):
    """Return the coordinator's state, or raise BadRecord with the reason why it cannot load."""
    groups, times, reactor, failures = CommittedGroups(), EpochTimes(), ManualReactor(), []
    pending = OpenChanges(groups.apply, records.size_of)
    Loader(
        log, reactor.call_soon, records, pending, iter(()), list, failures.append, times.read
    ).start()
    reactor.settle()
    if failures:
        raise BadRecord(failures[0])
    return (
        [(key, groups.value(key), times.of(key, default=-1)) for key in groups.keys()],  # noqa: SIM118
        [expired(group, frozenset("u"), 5, 2**62, 1000) for group in groups.groups.values()],
        list(groups.offsets_in(list(groups.topics()), 2, 5)),
        list(pending.items()),
        (groups.live_bytes, pending.size_bytes),
    )


def show_offsets(show, seed):
    random = Random(seed)
    for _ in range(10):
        show("offset record", decoded_and_encoded, *mutated_record(random, 0.4))
    show("group record", records.decode_group, mutated(random, group_value(random), 0.7))
    show("load", loaded, mutated_log(random))


def odd_commit(random, topic_id):
    schema = wire.offset_commit
    partitions = [
        schema.OffsetCommitRequestPartition(
            partition_index=random.choice((0, 1, 0, 1, 2, *EPOCHS)),
            committed_offset=random.choice(NUMBERS),
            committed_leader_epoch=random.choice(EPOCHS),
            committed_metadata=random.choice((None, *TEXTS, "😀" * 2048, "😀" * 2049)),
        )
        for _ in range(random.randrange(5))
    ]
    topic = schema.OffsetCommitRequestTopic(
        name=mutated(random, b"t", 0.2).decode(errors="replace"),
        topic_id=topic_id if random.random() < 0.8 else bytes(16),
        partitions=partitions,
    )
    return schema.OffsetCommitRequest(
        group_id="g",
        generation_id_or_member_epoch=random.choice((-1, -1, -1, *EPOCHS)),
        retention_time=random.choice(NUMBERS),
        topics=[topic],
    )


def show_commits(count):
    """Send commits with extreme values to a simulated broker, in every version."""
    random, cluster = Random(1), SimCluster(1, 3)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 2, 3, {}))
    cluster.run(offsets.committed(client, "g"))  # waits for the coordinator
    topic_id = cluster.replicas("t", 0)[1].topic_id
    for _ in range(count):
        request, version = odd_commit(random, topic_id), random.randint(2, 10)
        response = cluster.run(client.send(CoordinatorDestination("g"), request, version=version))
        codes = [partition.error_code for partition in response.topics[0].partitions]
        stored = repr(cluster.run(offsets.committed(client, "g")))
        print("commit", codes, zlib.crc32(stored.encode()))
