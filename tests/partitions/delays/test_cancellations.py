"""The control entries of cancellations lose none that is needed, and cost the same however many
there are."""

from __future__ import annotations

from random import Random

import pytest

from partitions.delays import cancellations
from partitions.delays.cancellations import Cancellations, CancellationWriter
from partitions.delays.progress import LAST_KEY, NO_PROGRESS


@pytest.mark.parametrize("seed", range(5))
def test_any_replica_finds_the_cancelled_records_that_are_not_done(monkeypatch, seed):
    monkeypatch.setattr(cancellations, "TIER_FACTOR", 2)
    monkeypatch.setattr(cancellations, "_PAGE_RECORDS", 10)
    monkeypatch.setattr(cancellations, "_INSERTED_MAX", 2)
    random, entries, wanted, done = Random(seed), {}, {}, NO_PROGRESS
    for now in range(400):
        if now % 37 == 0:
            known = Cancellations()
            known.follow(entries, done)
            writer = CancellationWriter(entries, known.due_by_offset.__contains__)
        new = {10 * now + at: now + random.randrange(-5, 90) for at in range(random.randint(1, 5))}
        writer.add(new, entries.__setitem__)
        known.follow(entries, done)
        done = done.with_step(10 * now, (now, 0)).with_step(10 * (now // 50 * 50 - 40), LAST_KEY)
        wanted = {at: due for at, due in (wanted | new).items() if not done.is_done(due, at)}
        assert known.count(done) == len(wanted)
        known.follow(entries, done)
        assert known.due_by_offset == wanted
    assert len(entries) < 30


@pytest.mark.guard
def test_the_last_of_100000_cancellations_write_as_little_as_the_first():
    random, sizes, asked = Random(1), [], []
    writer = CancellationWriter({}, lambda offset: asked.append(offset) or True)
    for offset in random.sample(range(10**7), 100_000):
        due_ms = 1_800_000_000_000 + random.randrange(86_400_000)
        writer.add({offset: due_ms}, lambda kind, entry: sizes.append(len(entry)))
    first, last = sum(sizes[:20_000]) / 20_000, sum(sizes[-20_000:]) / 20_000
    assert last < 1.1 * first < 400
    assert len(asked) <= 2 * 100_000
