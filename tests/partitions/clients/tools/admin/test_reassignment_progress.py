"""How far partitions are that move."""

from partitions.clients.tools.admin.reassignments.progress import (
    MoveSample,
    Pace,
    compare,
    falling_behind,
    in_words,
    pace,
)

ONE, TWO = ("t", 1), ("t", 2)


def at(at_s: float, **sizes: int) -> MoveSample:
    """Partition 1 moves from broker 1 to 3 and 4; `sizes` by broker, like b1."""
    found = {int(name[1:]): {ONE: size} for name, size in sizes.items()}
    return compare(at_s, {ONE: [3, 4]}, {ONE: 1}, found)


def test_new_replicas_lack_what_the_leader_has() -> None:
    assert at(0, b1=100, b3=40) == MoveSample(0, {ONE: 160}, {ONE: 40})
    assert at(0, b1=100, b3=120, b4=100).left == {ONE: 0}, "not compacted yet"
    assert at(0, b3=40).left == {}, "the leader did not answer"


def test_the_time_left_accounts_for_what_is_written_meanwhile() -> None:
    before, now = at(10, b1=1000, b3=0, b4=0), at(12, b1=1100, b3=400, b4=400)
    assert pace(before, now, [ONE]) == Pace(1400, 400, 5)


def test_without_progress_there_is_no_time() -> None:
    before = at(10, b1=1000, b3=100, b4=0)
    assert pace(None, before, [ONE]) == Pace(1900, None, None)
    assert pace(before, before._replace(at_s=12), [ONE]) == Pace(1900, 0, None)
    assert in_words(Pace(1_500_000, 0, None)) == "1.5 MB left, 0.0 MB/s"


def test_a_partition_that_arrived_counts() -> None:
    before, now = at(0, b1=100, b3=0, b4=0), MoveSample(2, {}, {})
    assert pace(before, now, [ONE, TWO]) == Pace(0, 100, 0)


def test_a_move_that_is_slower_than_the_writes_has_a_reason() -> None:
    before = at(0, b1=1000, b3=100, b4=100)
    assert "written faster" in falling_behind(before, at(1, b1=1500, b3=200, b4=200), ONE)
    assert falling_behind(before, at(1, b1=1050, b3=200, b4=200), ONE) is None
    assert falling_behind(before, at(1, b1=1000, b4=100), ONE) is None, "broker 3 is silent"
    assert falling_behind(before, MoveSample(1, {}, {}), ONE) is None
