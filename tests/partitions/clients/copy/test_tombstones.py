"""A mirror that may have missed tombstones compares the keys."""

import pytest

from partitions.clients.copy.mirror import tombstones
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import JOURNAL, CopyFaultKind
from partitions.clients.kafka import topics
from partitions.protocol.records import Record
from partitions.testing.reading import bounds, latest, visible
from tests.kits.clients.copies import COMPACTED, mutate
from tests.partitions.clients.copy.pair import everything
from tests.partitions.clients.copy.standby import Standby


class Table(Standby):
    """The source's topic `table` keeps no tombstones."""

    def __init__(self):
        super().__init__()
        self.run(self.topic("table", 1, COMPACTED | {"delete.retention.ms": "0"}))

    def put(self, *keys, value=bytes(900)):
        for key in keys:
            self.run(self.write("table", Record(key=key, value=value)))

    def compact_away(self, key):
        """Delete a key, and write on until the source has no record of it."""
        self.put(key, value=None)
        while any(record.key == key for record in self.run(visible(self.old, "table"))):
            self.put(b"filler")
            self.wait(1)

    def slow_cycle(self):
        return self.run(Mirror(*self.clients(), bytes_per_second=1024).cycle())

    def killed_before_the_comparison(self, monkeypatch):
        process = self.process()

        async def die(*given):
            await process.kill()
            await process.if_alive()

        with monkeypatch.context() as patch:
            patch.setattr(tombstones, "deleted_keys", die)
            self.source.spawn(process.mirror().cycle())
            self.wait(3)
        assert process.is_killed
        assert self.run(bounds(self.new, "table"))[1] == self.run(bounds(self.old, "table"))[1]


def test_a_topic_that_keeps_no_tombstones_is_mirrored(monkeypatch):
    table, compared, compare = Table(), [], tombstones.deleted_keys
    monkeypatch.setattr(
        tombstones, "deleted_keys", lambda *given: compared.append(given) or compare(*given)
    )
    table.put(b"a", b"gone", b"b", b"c", b"c", b"d", b"d", b"e")
    table.compact_away(b"gone")
    assert table.slow_cycle().faults == []
    assert table.promote().is_open and len(compared) == 1
    old, new = [latest(table.run(visible(each, "table"))) for each in (table.old, table.new)]
    assert old == new


def test_above_the_limit_the_cure_is_named(monkeypatch):
    monkeypatch.setattr(tombstones, "KEYS_MAX", 2)
    table = Table()
    table.put(b"a", b"gone", b"b", b"c")
    table.compact_away(b"gone")
    (fault,) = table.slow_cycle().faults
    assert fault.kind is CopyFaultKind.TOMBSTONES and "raise delete.retention.ms" in fault.text
    assert table.promote().is_stopped


def test_a_large_copy_without_a_journal_goes_on(monkeypatch):
    monkeypatch.setattr(tombstones, "KEYS_MAX", 2)
    table = Table()
    table.put(b"a", b"b", b"c")
    table.cycle()
    table.run(topics.delete(table.new, JOURNAL))
    assert table.promote().is_open


def test_an_unchanged_end_hides_no_missed_tombstone(monkeypatch):
    table = Table()
    table.put(b"gone", b"kept")
    table.cycle()
    table.compact_away(b"gone")
    table.killed_before_the_comparison(monkeypatch)
    assert table.differences() == ["table-0: the copy may have keys that the source has deleted"]
    assert table.promote().is_stopped
    forced = table.run(Promotion(None, table.new, everything).run(0, force=True))
    assert "may have keys" in forced.obstacles[-1]


def test_a_lost_journal_hides_no_missed_tombstone(monkeypatch):
    table = Table()
    table.put(b"gone", b"kept")
    table.cycle()
    table.compact_away(b"gone")
    table.killed_before_the_comparison(monkeypatch)
    table.run(topics.delete(table.new, JOURNAL))
    assert [fault.kind for fault in table.cycle().faults] == [CopyFaultKind.TOMBSTONES]


def test_a_key_that_is_rewritten_during_the_comparison_is_not_deleted(monkeypatch):
    table, read_some = Table(), tombstones.tails.read_some
    table.put(b"k")
    table.cycle()

    async def after_a_compaction(client, place, start, end):
        while client is table.old and (await visible(client, "table"))[0].offset == 0:
            await table.write("table", Record(key=b"k", value=bytes(900)))
            await client.network.sleep(1)
        return await read_some(client, place, start, end)

    monkeypatch.setattr(tombstones.tails, "read_some", after_a_compaction)
    place = tombstones.TopicPartition("table", 0)
    assert table.run(tombstones.deleted_keys(table.old, table.new, place)) == 0


MUTANTS = [
    (tombstones.Doubts.add, "in ends.items()", "in ()", "above_the_limit"),
    (tombstones.Doubts.add_precaution, "is None", "is False", "a_lost_journal"),
    (tombstones.deleted_keys, "return len(keys)", "return 0", "an_unchanged_end"),
    (tombstones.deleted_keys, "range(_PASSES_MAX)", "range(1)", "a_key_that"),
    (tombstones.Doubts.texts, "is not None", "is False", "an_unchanged_end"),
]


@pytest.mark.guard
@pytest.mark.parametrize("function, right, wrong, name", MUTANTS, ids=[each[3] for each in MUTANTS])
def test_mutant_is_caught(function, right, wrong, name, monkeypatch):
    (test,) = [each for key, each in globals().items() if key.startswith(f"test_{name}")]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises((AssertionError, ValueError)):
        test(monkeypatch)
