"""The control entries of cancellations lose none that is needed, and cost the same however many
there are."""

from random import Random

import pytest

from partitions.broker.delays import cancellations
from partitions.broker.delays.cancellations import Cancellations, CancellationWriter
from partitions.broker.delays.control_entries import CANCELLED_PAGES, encode_cancelled
from partitions.broker.delays.progress import FIRST_KEY, LAST_KEY, NO_PROGRESS


def follow_all(known, entries, done):
    """Return the numbers of known cancellations at first, and after each slice."""
    counts, is_complete = [len(known.due_by_offset)], False
    while not is_complete:
        is_complete = known.follow(entries, done)
        counts.append(len(known.due_by_offset))
    return counts


@pytest.mark.parametrize("seed", range(5))
def test_any_replica_finds_the_cancelled_records_that_are_not_done(monkeypatch, seed):
    monkeypatch.setattr(cancellations, "TIER_FACTOR", 2)
    monkeypatch.setattr(cancellations, "_PAGE_RECORDS", 10)
    monkeypatch.setattr(cancellations, "_INSERTED_MAX", 2)
    monkeypatch.setattr(cancellations, "SLICE_RECORDS", 1 + 3 * seed)
    random, entries, wanted, done = Random(seed), {}, {}, NO_PROGRESS
    for now in range(400):
        if now % 37 == 0:
            known = Cancellations()
            follow_all(known, entries, done)
            writer = CancellationWriter(entries, known.due_by_offset.__contains__)
        new = {10 * now + at: now + random.randrange(-5, 90) for at in range(random.randint(1, 5))}
        writer.add(new, entries.__setitem__)
        follow_all(known, entries, done)
        done = done.with_step(10 * now, (now, 0)).with_step(10 * (now // 50 * 50 - 40), LAST_KEY)
        wanted = {at: due for at, due in (wanted | new).items() if not done.is_done(due, at)}
        assert known.count(done) == len(wanted)
        follow_all(known, entries, done)
        assert known.due_by_offset == wanted
    assert len(entries) < 30


def test_a_start_and_a_trim_handle_few_cancellations_at_a_time(monkeypatch):
    monkeypatch.setattr(cancellations, "SLICE_RECORDS", 20)
    entries = {
        kind: encode_cancelled(kind, {at: at % 7 for at in range(10 * page, 10 * page + 10)})
        for page, kind in enumerate(CANCELLED_PAGES[:10])
    }
    known = Cancellations()
    assert follow_all(known, entries, NO_PROGRESS) == [0, 20, 40, 60, 80, 100]
    assert len(follow_all(known, entries, NO_PROGRESS.with_step(1, LAST_KEY))) == 1 + 100 // 20
    assert not known.follow(entries, NO_PROGRESS.with_step(30, LAST_KEY))
    follow_all(known, entries, NO_PROGRESS.with_step(50, LAST_KEY))
    assert known.listed(FIRST_KEY, 100) == sorted((at % 7, at) for at in range(50, 100))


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
