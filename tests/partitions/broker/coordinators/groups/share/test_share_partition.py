"""Which records of a share group are delivered, again, and no more."""

from collections.abc import Callable
from typing import Any

import pytest

from partitions.broker.coordinators.groups.share.share_partition import (
    Acknowledgement,
    AcknowledgeType,
    DurableState,
    RecordState,
    ShareLimits,
    SharePartition,
    ShareRead,
    StateBatch,
    _available,
)
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits import soak
from tests.partitions.broker.coordinators.groups.share.one_by_one import History
from tests.partitions.broker.coordinators.groups.share.share_partition import fetch, new

ACCEPT, RELEASE, REJECT = (
    [AcknowledgeType.ACCEPT],
    [AcknowledgeType.RELEASE],
    [AcknowledgeType.REJECT],
)
STEPS = 150


@pytest.mark.parametrize("seed", soak.first(20, range(60)))
def test_a_history(seed: int) -> None:
    History(seed).play(STEPS)


def test_members_get_different_batches() -> None:
    partition = new()
    assert fetch(partition, "a", records=5) == [(0, 9, 1)]
    assert fetch(partition, "b", records=12) == [(10, 29, 1)]


def test_a_part_of_a_batch_if_the_limit_is_strict() -> None:
    partition = new()
    read = ShareRead(0, 10, [(0, 9)])
    assert partition.acquire("a", 0, read, 3, exactly=True) == [(0, 2, 1)]
    assert partition.next_offset() == 3


def test_records_in_flight_are_limited() -> None:
    partition = new(record_locks=25)
    assert fetch(partition) == [(0, 24, 1)]
    assert partition.next_offset() is None
    partition.acknowledge("a", 0, [Acknowledgement(0, 4, ACCEPT)])
    assert partition.next_offset() == 25


def test_one_refused_acknowledgement_refuses_all() -> None:
    partition = new()
    fetch(partition, "a", records=5)
    both = [Acknowledgement(0, 4, ACCEPT), Acknowledgement(5, 10, ACCEPT)]
    with pytest.raises(KafkaError) as caught:
        partition.acknowledge("a", 0, both)
    assert caught.value.code is ErrorCode.INVALID_RECORD_STATE
    assert partition.start == 0


@pytest.mark.parametrize("types", [[5], [1, 1], [-1]])
def test_types_that_do_not_fit(types: list[int]) -> None:
    partition = new()
    fetch(partition)
    with pytest.raises(KafkaError) as caught:
        partition.acknowledge("a", 0, [Acknowledgement(0, 9, types)])
    assert caught.value.code is ErrorCode.INVALID_REQUEST


def test_a_bad_record_is_isolated_before_it_is_archived() -> None:
    partition = new(deliveries=5)
    sizes = []
    while partition.start < 10:
        found = fetch(partition, records=1)
        sizes.append([last + 1 - first for first, last, _ in found])
        bad = [each for each in found if each[0] <= 6 <= each[1]]
        for first, last, _ in found:
            partition.acknowledge(
                "a", 0, [Acknowledgement(first, last, RELEASE if bad else ACCEPT)]
            )
        partition.decide(partition.take_undecided(), 0)
    assert sizes[:4] == [[10], [10], [10], [5]]
    assert sizes[-1] == [1]


def test_a_record_that_ends_its_workers_is_archived() -> None:
    partition = new(deliveries=2)
    for _ in range(2):
        assert fetch(partition, records=1, size=1)
        partition.release("a", 0)
    partition.decide(partition.take_undecided(), 0)
    assert partition.start == 1


def test_the_durable_state_is_short() -> None:
    partition = new()
    fetch(partition, "a", records=5)
    fetch(partition, "b", records=5)
    partition.acknowledge(
        "b", 0, [Acknowledgement(10, 14, ACCEPT), Acknowledgement(15, 19, REJECT)]
    )
    partition.acknowledge("a", 0, [Acknowledgement(0, 3, RELEASE)])
    partition.decide(partition.take_undecided(), 0)
    assert partition.durable() == DurableState(
        0,
        (
            StateBatch(0, 3, RecordState.AVAILABLE, 1),
            StateBatch(10, 19, RecordState.ARCHIVED, 0),
        ),
    )
    assert partition.done == 10


_acquire, _expire = SharePartition.acquire, SharePartition.expire
_durable = SharePartition.durable


def a_count_restarts(self: SharePartition) -> DurableState:
    state = _durable(self)
    return state._replace(batches=tuple([each._replace(deliveries=0) for each in state.batches]))


def a_lock_survives(self: SharePartition) -> DurableState:
    locked = [each for each in self._ranges if each.state is RecordState.ACQUIRED]
    state = _durable(self)
    return state._replace(batches=(*state.batches, *[StateBatch(*each[:4]) for each in locked]))


def a_lock_is_not_needed(self: SharePartition, member: str, first: int, last: int) -> None:
    pass


def a_bad_record_returns_for_ever(self: SharePartition, now_us: int, records: Any) -> Any:
    return _available(records, records.deliveries)


def a_lock_never_ends(self: SharePartition, now_us: int) -> bool:
    return False


def missing_records_stay(self: SharePartition, missing: Any) -> None:
    pass


def gaps_take_space(self: SharePartition, missing: Any) -> int:
    return self.start + self.limits.record_locks


MUTANTS: list[tuple[str, Callable[..., Any]]] = [
    ("durable", a_count_restarts),
    ("durable", a_lock_survives),
    ("_check_lock", a_lock_is_not_needed),
    ("_returned", a_bad_record_returns_for_ever),
    ("expire", a_lock_never_ends),
    ("_archive_missing", missing_records_stay),
    ("_end_of_space", gaps_take_space),
    ("_lost", SharePartition._returned),
]


@pytest.mark.parametrize(("name", "mutant"), MUTANTS, ids=[each[1].__name__ for each in MUTANTS])
def test_a_mistake_is_noticed(
    name: str, mutant: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SharePartition, name, mutant)
    with pytest.raises((AssertionError, pytest.fail.Exception, KafkaError)):
        for seed in range(30):
            History(seed).play(STEPS)


def test_finished_records_behind_a_slow_one_take_no_space() -> None:
    partition = new(record_locks=20)
    assert fetch(partition, "slow", records=1, size=1) == [(0, 0, 1)]
    for offset in range(1, 500):
        assert fetch(partition, records=1, size=1) == [(offset, offset, 1)]
        partition.acknowledge(
            "a", 0, [Acknowledgement(offset, offset, [ACCEPT, REJECT][offset % 2])]
        )
        partition.decide(partition.take_undecided(), 0)
    assert partition.durable() == DurableState(0, (StateBatch(1, 499, RecordState.ARCHIVED, 0),))


def test_nor_do_those_that_an_earlier_release_has_stored() -> None:
    accepted = StateBatch(1, 19, RecordState.ACKNOWLEDGED, 0)
    partition = SharePartition(DurableState(0, (accepted,)), ShareLimits(record_locks=20))
    assert fetch(partition) == [(0, 0, 1), (20, 29, 1)]
    assert partition.done == 19


def test_an_unused_delivery_does_not_count_even_if_it_is_the_last() -> None:
    partition = new(deliveries=2)
    fetch(partition, records=1, size=1)
    partition.acknowledge("a", 0, [Acknowledgement(0, 0, RELEASE)])
    for _ in range(3):
        assert fetch(partition, records=1, size=1) == [(0, 0, 2)]
        partition.acknowledge("a", 0, [Acknowledgement(0, 0, [AcknowledgeType.UNUSED])])
    assert partition.durable().batches == (StateBatch(0, 0, RecordState.AVAILABLE, 1),)
