"""Transactions of a log against an oracle that searches the whole log each time."""

from typing import NamedTuple

from hypothesis import given
from hypothesis import strategies as st

from partitions.broker.storage import AbortedTransaction
from partitions.broker.storage.states.log_states import LogStates
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import (
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    parse_header,
    stamp,
)


class Batch(NamedTuple):
    """One batch with one record."""

    producer: int
    ends: ControlType | None = None


def written(each: Batch, offset: int) -> bytearray:
    """The batch as the log has it at `offset`."""
    if each.ends is None:
        batch = build_batch(
            [Record(value=b"v")],
            base_timestamp=1,
            producer_id=each.producer,
            producer_epoch=0,
            base_sequence=offset,
            transactional=True,
        )
    else:
        marker = EndTxnMarker(each.ends, 3)
        batch = build_end_txn_marker(
            marker, producer_id=each.producer, producer_epoch=0, timestamp=1
        )
    stamp(batch, offset, 1)
    return batch


def transactions(log: list[Batch]) -> list[tuple[int, int, int | None, ControlType | None]]:
    """(producer, first offset, marker's offset, its type) of all, in the order of their begins."""
    found = []
    for first, batch in enumerate(log):
        before = [each for each in log[:first] if each.producer == batch.producer]
        if batch.ends is None and (not before or before[-1].ends is not None):
            markers = (n for n in range(first, len(log)) if log[n].producer == batch.producer)
            end = next((n for n in markers if log[n].ends is not None), None)
            found.append((batch.producer, first, end, None if end is None else log[end].ends))
    return found


BATCHES = st.builds(Batch, st.integers(1, 3), st.sampled_from([None, None, *ControlType]))
STEPS = st.one_of(
    BATCHES,
    BATCHES,
    st.tuples(st.just("cut"), st.integers(0, 6)),
    st.tuples(st.just("commit"), st.integers(0, 6)),
)


@given(st.lists(STEPS, max_size=60))
def test_agrees_with_the_oracle(steps: list[object]) -> None:
    states, log, committed = LogStates(LogConfig()), list[Batch](), 0
    aborted: list[AbortedTransaction] = []
    for step in steps:
        if isinstance(step, Batch):
            batch = written(step, len(log))
            ended = states.batch_appended(parse_header(batch), batch)
            aborted += [ended] if ended else []
            log.append(step)
        elif step[0] == "commit":  # type: ignore[index]
            committed = min(len(log), committed + step[1])  # type: ignore[index]
            states.committed(0, committed)
        else:
            end = max(committed, len(log) - step[1])  # type: ignore[index]
            assert states.truncated(end, end)
            del log[end:]
            aborted = [each for each in aborted if each.last_offset < end]
        expected = transactions(log)
        undecided = [
            first
            for _, first, end, _ in expected
            if first < committed and (end is None or end >= committed)
        ]
        assert states.transactions.stable_offset(committed) == min([committed, *undecided])
        assert states.transactions.open == {
            p: first for p, first, end, _ in expected if end is None
        }
        assert sorted(each[:3] for each in aborted) == sorted(
            (p, first, end) for p, first, end, kind in expected if kind is ControlType.ABORT
        )
        for each in aborted:
            later = [first for _, first, end, _ in expected if end is None or end > each[2]]
            assert each.oldest_offset <= min(later, default=each.oldest_offset)


def test_an_end_that_is_not_committed_keeps_the_stable_offset_after_a_restart() -> None:
    states = LogStates(LogConfig())
    for offset, each in enumerate([Batch(1), Batch(1, ControlType.COMMIT), Batch(2)]):
        batch = written(each, offset)
        states.batch_appended(parse_header(batch), batch)
    restored = LogStates(LogConfig())
    restored.restore(states.copy(3))
    assert restored.transactions.stable_offset(1) == 0, "is the first one decided? Unknown"
    assert restored.transactions.stable_offset(3) == 2
