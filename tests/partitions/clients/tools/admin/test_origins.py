"""Pages of dead letters."""

from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.sockets import run
from partitions.clients.tools.admin.queues.origins import PAGE_BYTES, read_page
from partitions.protocol.records import Codec, Record, build_batch
from tests.kits.clients.scripted import ScriptedKafka


def test_a_page_does_not_grow_with_the_compression_ratio():
    kafka, records = ScriptedKafka(9), [Record(value=bytes(PAGE_BYTES // 2))]
    kafka.epoch = -1
    kafka.records = lambda offset: b"".join(
        build_batch(records, base_timestamp=1, base_offset=n, codec=Codec.ZSTD) for n in range(9)
    )
    page = run(read_page(kafka.client(), TopicPartition("t", 0), 0, committed=True))
    assert (list(page.records), page.offsets) == ([0, 1], range(2))
