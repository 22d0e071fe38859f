"""The staircase of done records."""

from random import Random

import pytest

from partitions.broker.delays.progress import (
    LAST_KEY,
    NO_PROGRESS,
    STORED_STEPS_MAX,
    DeliveryProgress,
    ProgressStep,
    decode_progress,
    encode_progress,
)

KEYS = [(due, offset) for due in range(10) for offset in range(10)]


def done_in(progress):
    return {key for key in KEYS if progress.is_done(*key)}


@pytest.mark.parametrize("seed", range(20))
def test_the_done_records_are_those_that_any_step_has_covered(seed):
    random, progress, done = Random(seed), NO_PROGRESS, set()
    for _ in range(12):
        horizon, cursor = random.randint(0, 10), random.choice(KEYS)
        before, progress = progress, progress.with_step(horizon, cursor)
        done |= {key for key in KEYS if key <= cursor and key[1] < horizon}
        assert done_in(progress) == done
        assert progress.union(before) == before.union(progress) == progress
        assert decode_progress(encode_progress(progress)) == progress
        waiting = [key for key in KEYS if key not in done and key[1] < progress.horizon]
        assert done_in(progress.joined(min(waiting, default=LAST_KEY))) == done


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\x02",
        b"\x01short",
        encode_progress(DeliveryProgress((ProgressStep(5, (1, 1)), ProgressStep(9, (2, 2))))),
        encode_progress(
            DeliveryProgress(
                tuple(ProgressStep(n + 1, (99 - n, 0)) for n in range(STORED_STEPS_MAX + 1))
            )
        ),
    ],
)
def test_other_bytes_are_refused(data):
    with pytest.raises(ValueError, match="delay topic"):
        decode_progress(data)
