"""When the leader's clock goes into the log, and what expires by it."""

from random import Random

import pytest

from partitions.broker.storage.snapshot_manifest import decode_states, encode_states
from partitions.broker.storage.states.controls import LeaderClock, decode_control, encode_clock
from partitions.broker.storage.states.expiry import (
    SAMPLES_PER_EXPIRATION,
    ClockSample,
    ProducerExpiry,
)
from partitions.broker.storage.states.log_states import StatesSnapshot

EXPIRATION, INTERVAL = 8000, 100


@pytest.mark.parametrize("seed", range(10))
def test_batches_expire_neither_early_nor_much_later_with_few_entries(seed):
    random, expiry = Random(seed), ProducerExpiry()
    written, expired_below, entries = [], 0, 0
    busy = random.choice((0.01, 0.1, 1))
    for now in range(0, 20 * EXPIRATION, INTERVAL):
        if random.random() < busy:
            written.append(now)
        clock = expiry.wanted(now, len(written), EXPIRATION)
        if expired_below < len(written) and clock is not None:
            assert decode_control(encode_clock(clock)) == clock
            for _ in range(random.randint(1, 2)):  # a restart repeats it
                expiry.committed(clock, len(written))
            expired_below, entries = max(expired_below, clock.expired_below), entries + 1
        late = EXPIRATION + EXPIRATION // SAMPLES_PER_EXPIRATION + 2 * INTERVAL
        assert not expired_below or now - written[expired_below - 1] >= EXPIRATION
        assert all(now - at < late for at in written[expired_below:][:1])
    assert 0 < entries <= 20 * 2 * SAMPLES_PER_EXPIRATION


def test_a_leader_whose_clock_was_far_ahead_does_not_stop_expiry():
    expiry = ProducerExpiry([ClockSample(5, 10**15)])
    clock = expiry.wanted(1000, 6, EXPIRATION)
    expiry.committed(clock, 6)
    assert expiry.wanted(1000 + EXPIRATION, 6, EXPIRATION) == LeaderClock(1000 + EXPIRATION, 6)


@pytest.mark.parametrize(("samples", "version"), [((), 1), ((ClockSample(3, 77),), 3)])
def test_only_states_with_clock_samples_have_the_new_version(samples, version):
    states = StatesSnapshot(9, {}, {}, samples)
    data = encode_states(states)
    assert (data[7], decode_states(data, "file")) == (version, states)
