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


@pytest.mark.parametrize("seed", range(3))
def test_the_true_age_is_between_the_limits_which_are_close_while_the_replica_leads(seed):
    random, ages = Random(seed), OffsetAges()
    arrivals_ms, now_ms, leads_from = [], 0, 2000
    for sample in range(10_000):
        count = random.choice((0, 0, 1, 3))
        arrivals_ms += sorted(now_ms + random.randrange(30_000) for _ in range(count))
        now_ms += 30_000
        ages.note(len(arrivals_ms), now_ms, leads=sample >= leads_from)
    for offset, arrived_ms in enumerate(arrivals_ms):
        (most_ms, least_ms), age_ms = ages.age_of(offset, now_ms), now_ms - arrived_ms
        assert least_ms <= age_ms <= (age_ms if most_ms is None else most_ms)
        if arrived_ms < leads_from * 30_000:
            assert most_ms is None
        elif arrived_ms > 2 * leads_from * 30_000:
            assert most_ms - least_ms <= max(30_000, least_ms // PRECISION)
