"""A topic and batches for transactions."""

from partitions.protocol.records import Record, build_batch
from partitions.testing.transactions import TransactionalProducer

TOPIC = "words"
ONE_PARTITION = {"transaction.state.log.num.partitions": "1"}


def batch(producer: TransactionalProducer, value: bytes, sequence: int) -> bytes:
    """One record, as part of the producer's transaction."""
    return bytes(
        build_batch(
            [Record(value=value)],
            base_timestamp=1,
            producer_id=producer.identity.producer_id,
            producer_epoch=producer.identity.epoch,
            base_sequence=sequence,
            transactional=True,
        )
    )
