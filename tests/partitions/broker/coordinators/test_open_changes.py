"""Changes of open transactions; `groups.test_loading` compares them with the log."""

from partitions.broker.coordinators.runtime.open_changes import OpenChanges
from partitions.broker.coordinators.runtime.state import StateChange

OTHERS = 500


class CountedKey(str):
    """Counts how often it is looked up."""

    __slots__ = ()

    looked_up = 0

    def __hash__(self) -> int:
        CountedKey.looked_up += 1
        return super().__hash__()


def test_a_commit_takes_as_long_with_many_open_transactions_as_with_one() -> None:
    """They may all have changed the same offsets: a client decides that."""
    applied: list[StateChange] = []
    changes = OpenChanges(applied.append, lambda change: 1)
    key = CountedKey("key")
    for producer_id in range(OTHERS):
        changes.add(producer_id, StateChange(key, producer_id))
    CountedKey.looked_up = 0
    changes.end(0, commits=True)
    assert applied == [(key, 0)] and changes.size_bytes == OTHERS - 1
    assert CountedKey.looked_up < 20
