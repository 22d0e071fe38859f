"""Requests of a transactional producer to a broker of fakes, which coordinates its transaction."""

from typing import Any

from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.coordinators.transactions.records import (
    TransactionKey,
    encode_key,
    encode_value,
)
from partitions.broker.coordinators.transactions.transaction import Transaction, TransactionStatus
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.protocol.records import Record
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.fakes import FakeReplica, FakeServices

NAME, PRODUCER, EPOCH = "x", 50, 3
PLACES = frozenset([("t", 0), (CONSUMER_OFFSETS, 0)])
OPEN = Transaction(PRODUCER, EPOCH, 60_000, TransactionStatus.ONGOING, PLACES, started_ms=1_000)
"""A transaction with partition 0 of topic `t`, and with offsets."""


def transaction_record(state: Transaction, name: str = NAME) -> Record:
    """As it lies in the log."""
    change = StateChange(TransactionKey(name), state)
    return Record(key=encode_key(change.key), value=encode_value(change.value))


def coordinate(services: FakeServices, *records: Record) -> FakeReplica:
    """The broker leads the only partition of transactions, which holds `records`."""
    (replica,) = services.add_topic(TRANSACTION_STATE)
    if records:
        replica.keep(list(records))
    services.transactions.leadership(replica)
    services.reactor.settle()
    return replica


def transaction_requests(key: int, topic_id: bytes = bytes(16)) -> dict[int, Any]:
    """Requests about the open transaction of NAME."""
    m = classes_of(key)
    producer = {"producer_id": PRODUCER, "producer_epoch": EPOCH}
    named = {"transactional_id": NAME, **producer}
    return {
        24: lambda: m.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=NAME,
            v3_and_below_producer_id=PRODUCER,
            v3_and_below_producer_epoch=EPOCH,
            v3_and_below_topics=[m.AddPartitionsToTxnTopic(name="t", partitions=[0, 1])],
            transactions=[
                m.AddPartitionsToTxnTransaction(
                    **named, topics=[m.AddPartitionsToTxnTopic(name="t", partitions=[0, 1])]
                )
            ],
        ),
        25: lambda: m.AddOffsetsToTxnRequest(**named, group_id="empty"),
        26: lambda: m.EndTxnRequest(**named, committed=True),
        27: lambda: m.WriteTxnMarkersRequest(
            markers=[
                m.WritableTxnMarker(
                    **producer,
                    transaction_result=False,
                    topics=[m.WritableTxnMarkerTopic(name="t", partition_indexes=[0])],
                    coordinator_epoch=1,
                )
            ]
        ),
        28: lambda: m.TxnOffsetCommitRequest(
            **named,
            group_id="empty",
            topics=[
                m.TxnOffsetCommitRequestTopic(
                    name="t",
                    topic_id=topic_id,
                    partitions=[
                        m.TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=5)
                    ],
                )
            ],
        ),
        65: lambda: m.DescribeTransactionsRequest(transactional_ids=[NAME]),
        66: lambda: m.ListTransactionsRequest(state_filters=[], producer_id_filters=[]),
    }
