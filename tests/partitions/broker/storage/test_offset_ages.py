"""The thinned samples never make a record older than it is, and not much younger."""

from bisect import bisect_right
from random import Random

import pytest

from partitions.broker.storage.offset_ages import PRECISION, OffsetAges


@pytest.mark.parametrize("seed", range(3))
def test_ages_are_close_to_those_of_all_samples(seed):
    random, ages = Random(seed), OffsetAges()
    times_ms = [0]
    for end in range(1, 20_000):
        times_ms.append(times_ms[-1] + random.choice((1, 500, 500, 500, 90_000)))
        ages.note(end, times_ms[-1])
    assert len(ages) < 400
    now_ms = times_ms[-1]
    for _ in range(2000):
        age_ms = int(now_ms ** random.random())
        exact = bisect_right(times_ms, now_ms - age_ms) - 1
        least = bisect_right(times_ms, now_ms - age_ms - age_ms // PRECISION - 1) - 1
        assert least <= ages.end_at(now_ms - age_ms) <= exact
