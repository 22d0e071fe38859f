"""A producer that begins above sequence 0 has to show by a retry that no earlier batch is due."""

import pytest

from partitions.broker.api.data.unknown_producers import KEPT_US, REFUSALS_MAX, UnknownProducers
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import parse_header
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import batch, produce

AGAIN = ErrorCode.LEADER_NOT_AVAILABLE
NONE = ErrorCode.NONE
LAST_SEQUENCE = 2**31 - 1


def of(sequence, producer=9):
    return batch(producer_id=producer, producer_epoch=0, base_sequence=sequence)


class Partition:
    def __init__(self):
        services = FakeServices()
        self.replica = services.add_topic("t")[0]
        self.client = Client(services)

    def send(self, *sequences, acks=-1, version=9):
        """Pipeline these batches, and return their error codes."""
        for sequence in sequences:
            self.client.send(0, version, produce(("t", 0, of(sequence)), acks=acks))
        self.replica.commit()
        parts = [body.responses[0].partition_responses[0] for _, body in self.client.receive()]
        return [ErrorCode(part.error_code) for part in parts]

    @property
    def stored(self):
        return [parse_header(stored).base_sequence for stored in self.replica.batches]


def test_later_batches_wait_for_those_at_the_former_leader():
    partition = Partition()
    assert partition.send(2, 3) == [AGAIN, AGAIN]
    assert partition.send(0, 1, 2, 3) == [NONE] * 4
    assert partition.stored == [0, 1, 2, 3]


@pytest.mark.parametrize("sequences", [(57,), (57, 58, 59, 60, 61), (LAST_SEQUENCE, 0, 1)])
def test_a_forgotten_producer_goes_on_after_one_retry(sequences):
    partition = Partition()
    assert partition.send(*sequences) == [AGAIN] * len(sequences)
    assert partition.send(*sequences) == [NONE] * len(sequences)
    assert partition.stored == list(sequences)


def test_a_producer_that_gives_up_a_batch_goes_on_after_one_retry_of_the_next():
    partition = Partition()
    assert partition.send(57) == [AGAIN]
    assert partition.send(58) == [AGAIN]
    assert partition.send(58) == [NONE]


def test_the_retry_after_a_missing_topic_is_not_refused_again():
    services = FakeServices()
    client = Client(services)
    client.send(0, 9, produce(("t", 0, of(57))))
    replica = services.add_topic("t")[0]
    client.send(0, 9, produce(("t", 0, of(57))))
    assert len(replica.batches) == 1


def test_a_retry_that_fails_for_another_reason_is_not_refused_again():
    partition = Partition()
    assert partition.send(57) == [AGAIN]
    partition.replica.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "one is missing")
    assert partition.send(57) == [ErrorCode.NOT_ENOUGH_REPLICAS]
    partition.replica.refusal = None
    assert partition.send(57) == [NONE]


def test_a_producer_that_cannot_hear_of_a_refusal_gets_none():
    partition = Partition()
    partition.send(57, acks=0)
    assert partition.stored == [57]


@pytest.mark.parametrize(("version", "code"), [(3, NONE), (7, NONE), (8, AGAIN)])
def test_the_versions_of_kafkajs_are_never_refused(version, code):
    assert Partition().send(57, version=version) == [code]


def test_each_partition_refuses_once():
    producers, header = UnknownProducers(), parse_header(of(57))
    assert [producers.admits(group, header, 0) for group in (1, 2, 1, 2)] == [0, 0, 1, 1]


def test_a_full_table_admits_at_once_until_its_oldest_refusal_is_old():
    producers = UnknownProducers()
    header = parse_header(of(57))
    headers = [header._replace(producer_id=number) for number in range(REFUSALS_MAX + 1)]
    assert not any(producers.admits(1, header, 0) for header in headers[:-1])
    assert producers.admits(1, headers[-1], KEPT_US - 1)
    assert producers.admits(1, headers[0], KEPT_US - 1)
    assert not producers.admits(1, headers[-1], KEPT_US)
    assert len(producers._refused_us) == REFUSALS_MAX
