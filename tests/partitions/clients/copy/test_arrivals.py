"""A restore and a mirror are new arrivals, so old records stay without a lifted retention."""

import pytest

from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.mirror.opening import Opening
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.testing.reading import bounds
from tests.kits.clients.copies import SECOND_US, mutate, tell
from tests.kits.clients.copy_stories import settings_of
from tests.partitions.clients.copy.pair import everything

RETENTION = {"retention.ms": "30000"}


async def backfill(site, settings=RETENTION):
    await site.topic("t", 1, settings)
    await site.write("t", b"v", at_ms=1000)


async def copied(site, kind):
    await backfill(site)
    await site.sleep(15 * SECOND_US)
    if kind == "backup":
        await site.backup()
        outcome = await site.restore()
        assert outcome.differences == []
    else:
        await site.process().mirror().cycle()
        outcome = await Promotion(site.old, site.new, everything).run(0)
    assert not outcome.notices
    await site.sleep(25 * SECOND_US)
    assert [await bounds(each, "t") for each in (site.old, site.new)] == [(1, 1), (0, 1)]
    await site.sleep(10 * SECOND_US)
    assert await bounds(site.new, "t") == (1, 1)


@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_a_copy_keeps_old_records_for_its_own_retention(kind):
    tell(copied, kind)


async def shortened_by_mistake(site, former_ms):
    await backfill(site, {"retention.ms": former_ms})
    await site.backup()
    await site.configure("t", RETENTION)
    await site.backup()
    (difference,) = (await site.restore()).differences
    assert "retention.ms is -1, because 30000 was shortened" in difference
    kept = await site.restore(topics={"t": "kept"}, options=RestoreOptions(settings=RETENTION))
    assert kept.differences == []
    await site.sleep(35 * SECOND_US)
    assert [await bounds(site.new, each) for each in ("t", "kept")] == [(0, 1), (1, 1)]


@pytest.mark.parametrize("former_ms", ["-1", "30000000"])
def test_a_restore_lifts_a_retention_that_was_shortened_below_the_records_age(former_ms):
    tell(shortened_by_mistake, former_ms)


async def shortened_harmlessly(site, is_backfill):
    """The records came after the change, or are younger than the new retention."""
    await site.topic("t", 1, {"retention.ms": "-1"})
    if not is_backfill:
        await site.write("t", b"v", at_ms=site.now_ms())
    await site.backup()
    await site.configure("t", RETENTION)
    if is_backfill:
        await site.write("t", b"v", at_ms=1000)
    await site.backup()
    assert (await site.restore()).differences == []


@pytest.mark.parametrize("is_backfill", [False, True])
def test_a_restore_keeps_a_shortened_retention_that_cost_no_records(is_backfill):
    tell(shortened_harmlessly, is_backfill)


async def copied_without_arrivals(site):
    """The copy gets its records as below feature level 12, and the source counts from arrival."""
    await backfill(site, RETENTION | {"retention.basis": "timestamp", "retention.ms": "-1"})
    mirror = site.process().mirror()
    await mirror.cycle()
    await site.configure("t", RETENTION | {"retention.basis": "arrival"})
    await site.write("t", b"v", at_ms=1000)
    await mirror.cycle()
    await Promotion(site.old, site.new, everything).run(0)
    assert (await settings_of(site.new, "t"))["retention.ms"] == "-1"


def test_a_promotion_protects_records_that_were_copied_without_their_arrival():
    tell(copied_without_arrivals, settings={"log.retention.check.interval.ms": "3600000"})


@pytest.mark.guard
def test_mutant_that_trusts_every_copy_is_caught(monkeypatch):
    mutate(monkeypatch, Opening._lift_retention, "not in journal.section(ARRIVALS)", "is None")
    with pytest.raises(AssertionError):
        test_a_promotion_protects_records_that_were_copied_without_their_arrival()
