"""`acks=1` is answered when the record is committed, unless the broker behaves as Kafka does."""

import pytest

from partitions.broker.replicas.interface import AppendOutcome
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import parse_header
from partitions.testing import SimCluster
from tests.kits.broker.storage import batch


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("is_unsafe", [False, True])
def test_the_leader_answers_when_the_record_can_be_read(replicas: int, is_unsafe: bool) -> None:
    cluster = SimCluster(1, 3, settings={"unsafe.kafka.defaults": str(is_unsafe)})
    cluster.start()
    client = cluster.client()
    written = AppendOutcome(ErrorCode.NONE, 1, -1, 0)

    async def work() -> None:
        await client.create_topic("t", 1, replicas)
        await client.produce("t", 0, batch(-1, -1, timestamp=1))
        leader = cluster.leader("t", 0)
        assert leader is not None
        replica = cluster.replicas("t", 0)[leader.node]
        later: list[tuple[AppendOutcome, int]] = []

        def done(outcome: AppendOutcome) -> None:
            later.append((outcome, replica.high_watermark))

        data = memoryview(bytearray(batch(-1, -1, timestamp=2)))
        at_once = replica.append(data, parse_header(data), acks=1, on_done=done)
        assert replica.high_watermark == 1
        await cluster.sleep(1_000_000)
        assert replica.high_watermark == 2
        expected = (written, []) if is_unsafe and replicas > 1 else (None, [(written, 2)])
        assert (at_once, later) == expected

    cluster.run(work())
