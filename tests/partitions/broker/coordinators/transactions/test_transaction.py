"""The rules of transactional ids, without a log."""

from collections.abc import Callable
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.coordinators.transactions import records
from partitions.broker.coordinators.transactions.records import TransactionKey
from partitions.broker.coordinators.transactions.transaction import (
    BUMPS_EPOCH,
    LAST_EPOCH,
    Transaction,
    TransactionStatus,
    add_partitions,
    begin_producer,
    check_partitions,
    end,
    fence,
    finish,
    needs_producer_id,
)
from partitions.protocol.errors import ErrorCode, KafkaError

NOBODY = Producer(-1, -1)
PLACES = frozenset([("t", 0), ("t", 1)])
ME = Producer(7, 3)
EMPTY = Transaction(7, 3, 60_000, updated_ms=5)
ONGOING = add_partitions(EMPTY, ME, PLACES, 10)


def refused(call: Callable[[], object]) -> ErrorCode:
    """The error of a request that does not fit."""
    with pytest.raises(KafkaError) as caught:
        call()
    return caught.value.code


def ended(known: Transaction, commits: bool, version: int = 0) -> Transaction:
    """The transaction with all its markers."""
    producer = Producer(known.producer_id, known.epoch)
    return finish(end(known, producer, commits, version, -1, 20), 30)


def test_a_producer_excludes_the_one_before() -> None:
    first = begin_producer(None, 60_000, NOBODY, 7, 1)
    assert (first.producer_id, first.epoch, first.status) == (7, 0, TransactionStatus.EMPTY)
    second = begin_producer(first, 60_000, NOBODY, -1, 2)
    assert (second.producer_id, second.epoch) == (7, 1)
    zombie = Producer(7, 0)
    assert refused(lambda: add_partitions(second, zombie, PLACES, 3)) is ErrorCode.PRODUCER_FENCED
    assert refused(lambda: end(second, zombie, True, 0, -1, 3)) is ErrorCode.PRODUCER_FENCED
    stranger = Producer(8, 1)
    code = refused(lambda: add_partitions(second, stranger, PLACES, 3))
    assert code is ErrorCode.INVALID_PRODUCER_ID_MAPPING


def test_a_repeated_request_for_the_next_epoch_gets_the_same() -> None:
    bumped = begin_producer(EMPTY, 60_000, ME, -1, 9)
    assert bumped.epoch == 4
    assert begin_producer(bumped, 60_000, ME, -1, 10) is bumped
    other = begin_producer(bumped, 60_000, NOBODY, -1, 11)
    assert refused(lambda: begin_producer(other, 60_000, ME, -1, 12)) is ErrorCode.PRODUCER_FENCED


@pytest.mark.parametrize(
    "known",
    [finish(fence(ONGOING, 20), 30), ended(ONGOING, True, BUMPS_EPOCH)],
    ids=["timed out, or aborted by its request", "the response to EndTxn was lost"],
)
def test_a_producer_gets_the_epoch_that_the_end_of_its_transaction_began(known) -> None:
    again = begin_producer(known, 5_000, ME, -1, 40)
    assert (again.epoch, again.status, again.timeout_ms) == (4, TransactionStatus.EMPTY, 5_000)
    assert begin_producer(again, 5_000, ME, -1, 41) is again
    successor = begin_producer(known, 5_000, NOBODY, -1, 40)
    later = ended(add_partitions(again, Producer(7, 4), PLACES, 50), False, BUMPS_EPOCH)
    for other in (successor, later):
        late = partial(begin_producer, other, 5_000, ME, -1, 60)
        assert refused(late) is ErrorCode.PRODUCER_FENCED


def test_the_last_epoch_is_followed_by_a_new_id() -> None:
    last = EMPTY._replace(epoch=LAST_EPOCH)
    assert needs_producer_id(last) and not needs_producer_id(EMPTY)
    assert begin_producer(last, 60_000, NOBODY, 99, 1)[:2] == (99, 0)
    assert fence(last, 1).epoch == 2**15 - 1, "it still fits into an int16"


def test_partitions_are_added_and_checked() -> None:
    assert ONGOING.status is TransactionStatus.ONGOING and ONGOING.started_ms == 10
    assert add_partitions(ONGOING, ME, frozenset([("t", 1)]), 11) is ONGOING
    more = add_partitions(ONGOING, ME, frozenset([("u", 0)]), 11)
    assert more.partitions == PLACES | {("u", 0)} and more.started_ms == 10
    check_partitions(ONGOING, ME, PLACES)
    for known in (ONGOING, EMPTY, ended(ONGOING, commits=True)):
        code = refused(partial(check_partitions, known, ME, frozenset([("u", 0)])))
        assert code is ErrorCode.TRANSACTION_ABORTABLE


@pytest.mark.parametrize("commits", [True, False])
def test_a_transaction_ends_once(commits: bool) -> None:
    done = ended(ONGOING, commits)
    assert done.partitions == frozenset() and done.commits is commits
    assert end(done, ME, commits, 0, -1, 40) is done, "the client repeats its request"
    assert refused(lambda: end(done, ME, not commits, 0, -1, 40)) is ErrorCode.INVALID_TXN_STATE
    assert refused(lambda: end(EMPTY, ME, commits, 0, -1, 40)) is ErrorCode.INVALID_TXN_STATE


def test_with_kip_890_every_transaction_has_its_own_epoch() -> None:
    done = ended(ONGOING, commits=True, version=BUMPS_EPOCH)
    assert (done.producer_id, done.epoch) == (7, 4)
    assert end(done, ME, True, BUMPS_EPOCH, -1, 40) is done, "the client repeats its request"
    late = partial(add_partitions, done, ME, PLACES, 40)
    assert refused(late) is ErrorCode.PRODUCER_FENCED, "a delayed request of the transaction before"
    aborted = end(done, Producer(7, 4), False, BUMPS_EPOCH, -1, 41)
    assert (aborted.status, aborted.epoch) == (TransactionStatus.COMPLETE_ABORT, 5), (
        "nothing was written yet"
    )
    assert aborted.started_ms == 41
    nothing = partial(end, done, Producer(7, 4), True, BUMPS_EPOCH, -1, 41)
    assert refused(nothing) is ErrorCode.INVALID_TXN_STATE


def test_with_kip_890_the_last_epoch_leads_to_a_new_id() -> None:
    last = ONGOING._replace(epoch=LAST_EPOCH)
    deciding = end(last, Producer(7, LAST_EPOCH), True, BUMPS_EPOCH, 99, 20)
    assert (deciding.producer_id, deciding.epoch) == (7, LAST_EPOCH + 1), "for the markers"
    done = finish(deciding, 30)
    assert (done.producer_id, done.epoch, done.previous_producer_id) == (99, 0, 7)
    assert end(done, Producer(7, LAST_EPOCH), True, BUMPS_EPOCH, 100, 40) is done


def test_a_transaction_that_timed_out_cannot_be_committed() -> None:
    done = finish(fence(ONGOING, 20), 30)
    assert (done.status, done.epoch) == (TransactionStatus.COMPLETE_ABORT, 4)
    assert refused(partial(end, done, ME, True, 0, -1, 40)) is ErrorCode.PRODUCER_FENCED
    assert refused(partial(end, done, ME, True, BUMPS_EPOCH, -1, 40)) is ErrorCode.PRODUCER_FENCED
    assert end(done, ME, False, BUMPS_EPOCH, -1, 40) is done


@pytest.mark.parametrize("version", [0, BUMPS_EPOCH])
def test_nobody_goes_on_with_the_epoch_that_excluded_the_last_one(version: int) -> None:
    """It would have no successor: the next one does not fit into a record."""
    done = finish(fence(ONGOING._replace(epoch=LAST_EPOCH), 20), 30)
    for epoch in (LAST_EPOCH, LAST_EPOCH + 1):
        producer = Producer(7, epoch)
        repeated = partial(end, done, producer, False, version, 99, 40)
        if (version, epoch) == (BUMPS_EPOCH, LAST_EPOCH):
            renewed = repeated()
            assert renewed[:2] == (99, 0), "its abort succeeds, as after any other timeout"
            assert end(renewed, producer, False, version, -1, 50) is renewed
        else:
            assert refused(repeated) is ErrorCode.PRODUCER_FENCED
        commit = partial(end, done, producer, True, version, 99, 40)
        assert refused(commit) is ErrorCode.PRODUCER_FENCED
        begins = partial(add_partitions, done, producer, PLACES, 40)
        assert refused(begins) is ErrorCode.PRODUCER_FENCED
    for expected in (NOBODY, Producer(7, LAST_EPOCH)):
        assert begin_producer(done, 60_000, expected, 99, 40)[:2] == (99, 0)


@pytest.mark.parametrize("epoch", [3, LAST_EPOCH])
def test_the_next_coordinator_recognizes_a_repeated_request_for_an_epoch(epoch: int) -> None:
    def stored(state):
        key = records.encode_key(TransactionKey("t"))
        return records.decode(key, records.encode_value(state)).value

    asking = Producer(7, epoch)
    begun = stored(begin_producer(Transaction(7, epoch, 60_000), 60_000, asking, 99, 10))
    assert begin_producer(begun, 60_000, asking, 100, 20) == begun
    replaced = stored(begin_producer(begun, 60_000, NOBODY, 100, 30))
    late = partial(begin_producer, replaced, 60_000, asking, 100, 40)
    assert refused(late) is ErrorCode.PRODUCER_FENCED


TRANSACTIONS = st.builds(
    Transaction,
    producer_id=st.integers(0, 2**63 - 1),
    epoch=st.integers(0, 2**15 - 1),
    timeout_ms=st.integers(1, 2**31 - 1),
    status=st.sampled_from(TransactionStatus),
    partitions=st.frozensets(
        st.tuples(st.text("aü_", min_size=1, max_size=200), st.integers(0, 99)), max_size=20
    ),
    updated_ms=st.integers(-1, 2**60),
    started_ms=st.integers(-1, 2**60),
    previous_producer_id=st.integers(-1, 2**63 - 1),
    next_producer_id=st.integers(-1, 2**63 - 1),
    version=st.sampled_from([0, 2]),
    last_epoch=st.integers(-1, LAST_EPOCH),
    coordinators=st.frozensets(st.integers(0, 2**31 - 1), max_size=16),
    number=st.integers(0, 2**63 - 1),
)


@given(st.text(max_size=300).filter(lambda name: "\ud800" not in name), TRANSACTIONS)
def test_records_are_read_as_written(name: str, state: Transaction) -> None:
    change = StateChange(TransactionKey(name), state)
    key, value = records.encode_key(change.key), records.encode_value(state)
    assert value is not None
    assert records.decode(key, value) == change
    assert records.is_as_written(key)
    assert len(key) + len(value) + 30 <= records.size_of(change)
