"""Batches of transactions wait for the transaction's coordinator, and keep their order."""

from collections.abc import Callable
from typing import Any

import pytest

from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import parse_header
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import batch, produce

PRODUCER, EPOCH = 7, 2
TIMEOUT_US = 1_000_000
"""Limit of each request."""
Answer = Callable[[ErrorCode], None]


class Broker:
    """One partition, and a coordinator whose answers the test gives."""

    def __init__(self) -> None:
        self.services = FakeServices()
        (self.replica,) = self.services.add_topic("t")
        self.answers: list[Answer] = []
        self.adds: list[bool] = []
        self.places: list[list[tuple[str, int]]] = []
        self.services.admission.ask = self._ask  # type: ignore[method-assign]
        self.client = Client(self.services)

    def _ask(self, name: str, producer: Any, places: Any, *, adds: bool, done: Answer) -> None:
        self.adds.append(adds)
        self.places.append(list(places))
        self.answers.append(done)

    def send(self, sequence: int, version: int = 11, acks: int = -1) -> None:
        """A transactional batch of one record."""
        data = batch(
            producer_id=PRODUCER, producer_epoch=EPOCH, base_sequence=sequence, transactional=True
        )
        self.client.send(0, version, produce(("t", 0, data), transactional_id="x", acks=acks))

    @property
    def sequences(self) -> list[int]:
        """Of the appended batches."""
        return [parse_header(data).base_sequence for data in self.replica.batches]

    def codes(self) -> list[int]:
        """The errors in the responses so far."""
        self.replica.commit()
        answers = [body for _, body in self.client.receive()]
        return [a.responses[0].partition_responses[0].error_code for a in answers]


def test_the_next_batches_wait_behind_the_first_ones() -> None:
    broker = Broker()
    broker.send(0)
    broker.send(1)
    assert broker.sequences == []
    broker.answers[0](ErrorCode.NONE)
    broker.replica.open[PRODUCER] = EPOCH
    broker.send(2)
    assert broker.sequences == [0]
    broker.answers[1](ErrorCode.NONE)
    broker.answers[2](ErrorCode.NONE)
    broker.send(3)
    assert broker.sequences == [0, 1, 2, 3] and len(broker.answers) == 3
    assert broker.codes() == [0] * 4
    assert not broker.services.for_data.waiting_batches


def test_answers_count_in_the_order_of_the_batches() -> None:
    broker = Broker()
    for sequence in range(3):
        broker.send(sequence)
    broker.answers[2](ErrorCode.NONE)
    broker.answers[1](ErrorCode.NONE)
    assert broker.sequences == []
    broker.replica.open[PRODUCER] = EPOCH
    broker.answers[0](ErrorCode.NONE)
    assert broker.sequences == [0, 1, 2]


@pytest.mark.parametrize("late", [False, True])
def test_the_next_batches_do_not_take_the_place_of_a_refused_one(late: bool) -> None:
    """Clients would take the first one for written."""
    broker = Broker()
    broker.send(0)
    broker.services.reactor.advance(TIMEOUT_US // 2)
    broker.send(1)
    broker.send(2)
    if late:
        broker.services.reactor.advance(TIMEOUT_US // 2)
    broker.answers[0](ErrorCode.NONE if late else ErrorCode.COORDINATOR_NOT_AVAILABLE)
    broker.answers[1](ErrorCode.NONE)
    broker.answers[2](ErrorCode.NONE)
    assert broker.sequences == []


def test_a_transaction_that_ended_meanwhile_is_not_the_one_that_was_admitted() -> None:
    broker = Broker()
    broker.send(0)
    marker = batch(producer_id=PRODUCER, producer_epoch=EPOCH, base_sequence=5)
    broker.replica.batches.append(marker)  # something of this producer, and no open transaction
    broker.answers[0](ErrorCode.NONE)
    assert broker.codes() == [ErrorCode.INVALID_TXN_STATE]


@pytest.mark.parametrize(
    ("version", "error", "shown"),
    [
        (9, ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.INVALID_TXN_STATE),
        (11, ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.TRANSACTION_ABORTABLE),
        (11, ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH),
        (11, ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.NOT_ENOUGH_REPLICAS),
        (12, ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.CONCURRENT_TRANSACTIONS),
        (12, ErrorCode.NOT_COORDINATOR, ErrorCode.NOT_ENOUGH_REPLICAS),
    ],
)
def test_clients_get_errors_that_they_know(
    version: int, error: ErrorCode, shown: ErrorCode
) -> None:
    broker = Broker()
    broker.send(0, version)
    assert broker.adds == [version >= 12]
    broker.answers[0](error)
    assert broker.codes() == [shown]
    assert broker.sequences == []


def test_transactions_need_acks_of_all() -> None:
    broker = Broker()
    broker.send(0, acks=1)
    assert broker.codes() == [ErrorCode.INVALID_REQUIRED_ACKS]
    assert not broker.answers


def test_one_question_is_asked_for_a_request_whatever_it_has() -> None:
    """The frame between brokers has a limit: one that is too long ends their connection."""
    broker = Broker()
    batches = [
        batch(producer_id=producer, producer_epoch=EPOCH, base_sequence=at, transactional=True)
        for producer in (PRODUCER, PRODUCER + 1)
        for at in range(3)
    ]
    broker.client.send(0, 11, produce(*[("t", 0, data) for data in batches], transactional_id="x"))
    assert broker.places == [[("t", 0)]]
    broker.replica.open[PRODUCER] = EPOCH
    broker.answers[0](ErrorCode.NONE)
    broker.replica.commit()
    ((_, body),) = broker.client.receive()
    codes = [part.error_code for topic in body.responses for part in topic.partition_responses]
    assert codes == [0] * 3 + [ErrorCode.INVALID_PRODUCER_ID_MAPPING] * 3


@pytest.mark.parametrize(
    ("version", "code"),
    [(11, ErrorCode.LEADER_NOT_AVAILABLE), (12, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)],
)
def test_with_kip_890_a_new_producer_begins_at_sequence_0(version: int, code: int) -> None:
    broker = Broker()
    broker.send(3, version)
    broker.answers[0](ErrorCode.NONE)
    assert broker.codes() == [code]
