"""The union of two views of a directory shows which runs began on a copy."""

from random import Random

import pytest

from raftlog.engine.network import timelines
from raftlog.engine.network.timelines import RUNS_MAX, TimelineRun
from raftlog.errors import PeerFault
from raftlog.types import ReplicaId

FIRST = TimelineRun(1000, 1, 0, 0, 150)
ON_SNAPSHOT = (FIRST._replace(last_round=100), TimelineRun(2000, 2, 0, 100, 120))


def test_a_view_with_more_rounds_of_an_earlier_run_reveals_the_copy():
    assert timelines.on_copies(ON_SNAPSHOT) == []
    assert timelines.revealed(ON_SNAPSHOT, [FIRST]) == [ON_SNAPSHOT[1]]
    assert timelines.revealed((FIRST,), ON_SNAPSHOT) == [ON_SNAPSHOT[1]]


def test_a_copy_is_revealed_after_it_has_passed_the_original_and_was_restarted():
    restarted = timelines.continued(ON_SNAPSHOT, TimelineRun(3000, 3, 0, 900, 900))
    assert [run.incarnation for run in timelines.revealed(restarted, [FIRST])] == [2]


def test_a_copy_that_is_known_is_no_news_and_does_not_speak_for_the_directory():
    known = timelines.merged(ON_SNAPSHOT, [FIRST])
    assert timelines.revealed(known, [ON_SNAPSHOT[1]._replace(last_round=999)]) == []
    assert timelines.latest(known) == (FIRST,)


def test_runs_of_different_recoveries_are_not_compared():
    restored = timelines.continued(ON_SNAPSHOT[:1], TimelineRun(2000, 2, 1, 103, 120))
    restart_before_the_restore = TimelineRun(1500, 7, 0, 100, 150, has_voted=True)
    assert timelines.revealed(restored, [restart_before_the_restore]) == []
    assert timelines.revealed(restored, [FIRST]) == []


@pytest.mark.parametrize("seed", range(20))
def test_no_restart_looks_like_a_copy_whatever_the_clock_says(seed):
    """A clone has run once, and has written more than the original ever will."""
    random, number = Random(seed), 150
    own = seen = timelines.merged(ON_SNAPSHOT, [FIRST, TimelineRun(2000, 2, 0, 100, 10**9)])
    for incarnation in range(3, 3 * RUNS_MAX):
        number += random.choice((0, 1, 50))
        own = timelines.continued(
            own, TimelineRun(random.randrange(5000), incarnation, 0, number, number)
        )
        number += random.choice((0, 7))
        if random.random() < 0.5:
            news = [*own[:-1], own[-1]._replace(last_round=number)]
            assert timelines.revealed(seen, news) == []
            seen = timelines.shortened(timelines.merged(seen, news))
        assert timelines.revealed(own, timelines.latest(seen)) == []
        assert len(own) <= RUNS_MAX and timelines.latest(own) == own[-1:]


def test_timelines_are_decoded_whole_or_refused():
    known = {ReplicaId(1, bytes(16)): ON_SNAPSHOT, ReplicaId(2, b"x" * 16): ()}
    data = timelines.encode(known)
    assert timelines.decode(data) == known
    assert len(data) == sum(map(timelines.encoded_bytes, known.values()))
    with pytest.raises(PeerFault, match="unreadable"):
        timelines.decode(data[:-30])
