"""A source goes back to a snapshot of its disk, and uses offsets and leader epochs again."""

import pytest

from partitions.clients.copy import batches, continuity
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.model import CopyFaultCause, CopyFaultKind, CopyUnavailable, OffsetSpan
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol.records import Record, build_batch
from partitions.testing.object_store import Fate
from partitions.testing.reading import bounds, latest, visible
from tests.kits.clients.copies import COMPACTED, compact, mutate, snapshot, tell, values
from tests.partitions.clients.copy.cycles import cycles_of


async def same_values_again(site, kind, is_running, count):
    """Only their timestamps tell the records apart."""
    await site.topic("t")
    await site.write("t", b"kept")
    rewind, copy = await snapshot(site), cycles_of(site, kind, is_running)
    for _ in range(2):
        await site.write("t", b"v")
    assert (await copy()).faults == []
    await rewind()
    for _ in range(count):
        await site.write("t", b"v")
    faults = (await copy()).faults
    assert [(f.kind, f.end, f.is_cured) for f in faults] == [
        (CopyFaultKind.TRUNCATED, 3, kind == "backup")
    ]
    assert count < 2 or faults[0].start == 1
    if kind == "backup":
        assert (await copy()).faults == []
        await site.restore()
        assert await visible(site.new, "t") == await visible(site.old, "t")
    else:
        assert await bounds(site.new, "t") == (0, 3)


@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_a_rewound_source_is_not_continued(kind, is_running, count):
    tell(same_values_again, kind, is_running, count)


async def rewound_during_a_cycle(site):
    await site.topic("t")
    rewind = await snapshot(site)
    for _ in range(4):
        await site.write("t", b"abandoned" * 100)
    process = site.process()

    async def later():
        process.before["FETCH"] = meanwhile if site.keys(layout.RECORDS) else later

    async def meanwhile():
        await rewind()
        for _ in range(4):
            await site.write("t", b"live" * 225)

    await later()
    faults = (await process.backup(rate=1024).cycle()).faults
    assert [fault.kind for fault in faults] == [CopyFaultKind.TRUNCATED]
    await site.restore()
    assert await visible(site.new, "t") == await visible(site.old, "t")


def test_a_source_that_is_rewound_during_a_cycle():
    tell(rewound_during_a_cycle)


async def segments_without_a_point(site):
    await site.topic("t")
    await site.write("t", b"kept")
    rewind, copy = await snapshot(site), cycles_of(site, "backup", True)
    await copy()
    await site.write("t", *[b"abandoned"] * 5)
    fate = site.bucket.fate
    unanswered = Fate(effect_us=100, error=ObjectStoreUnavailable("the response is lost"))
    site.bucket.fate = lambda operation, key, random: (
        unanswered if key.endswith(".log") else fate(operation, key, random)
    )
    with pytest.raises(CopyUnavailable):
        await copy()
    site.bucket.fate = fate
    await rewind()
    await copy()
    await site.write("t", b"live", b"live")
    await copy()
    await site.restore()
    assert await values(site.new, "t") == [b"kept", b"live", b"live"]


def test_segments_of_a_failed_cycle_are_not_mixed_with_later_ones():
    tell(segments_without_a_point)


async def undone_trim(site):
    await site.topic("t")
    await site.write("t", b"0", b"1")
    rewind = await snapshot(site)
    await site.old.delete_records("t", 0, 1)
    await site.backup()
    await rewind()
    assert [fault.is_cured for fault in (await site.backup()).faults] == [True]
    await site.restore()
    assert await values(site.new, "t") == [b"0", b"1"]


def test_records_that_the_source_has_again_are_saved():
    tell(undone_trim)


async def compacted_end(site, kind, is_rewound):
    await site.topic("t", 1, COMPACTED)
    await site.write("t", Record(key=b"kept", value=b"1"))
    rewind, copy = await snapshot(site), cycles_of(site, kind, False)
    await site.write("t", Record(key=b"abandoned" if is_rewound else b"hot", value=b"1"))
    await copy()
    if is_rewound:
        await rewind()
        await site.write("t", Record(key=b"hot", value=b"1"))
    await compact(site, b"hot")
    assert len((await copy()).faults) == is_rewound
    if kind == "backup":
        await site.restore()
    if kind == "backup" or not is_rewound:
        assert latest(await visible(site.new, "t")) == latest(await visible(site.old, "t"))


@pytest.mark.parametrize("is_rewound", [False, True])
@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_a_last_batch_that_compaction_has_removed(kind, is_rewound):
    tell(compacted_end, kind, is_rewound)


@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_a_last_batch_that_retention_has_removed_is_no_fault(kind):
    async def story(site):
        await site.topic("t")
        copy = cycles_of(site, kind, False)
        for start in (0, 1, 4):
            await site.old.delete_records("t", 0, start)
            await site.write("t", b"a", b"b")
            assert (await copy()).faults == []

    tell(story)


def test_a_follower_compares_once_for_each_connection():
    async def story(site):
        await site.topic("t")
        await site.write("t", b"a")
        process = site.process()
        writer, fetches = process.backup(), []
        for is_restarted in (False, False, True, False):
            if is_restarted:
                await snapshot(site)
            process.requests.clear()
            assert (await writer.cycle()).faults == []
            fetches.append(process.requests.count("FETCH"))
        assert fetches == [1, 0, 1, 0]

    tell(story)


def test_a_copy_whose_end_is_damaged_is_made_anew():
    async def story(site):
        await site.topic("t")
        await site.write("t", b"a")
        await site.backup()
        del site.bucket.objects[site.keys(layout.POINTS)[0]]
        site.bucket.objects[site.keys(layout.RECORDS)[0]] = b"cut"
        (fault,) = (await site.backup()).faults
        assert (fault.kind, fault.is_copied_anew, fault.is_cured) == (
            CopyFaultKind.DAMAGED,
            True,
            False,
        )
        await site.restore()
        assert await values(site.new, "t") == [b"a"]

    tell(story)


def reader(text):
    """A word is a key and its value, a key alone is a tombstone, and a dot was compacted away."""
    words = text.split()

    async def read(start, end):
        if words[start] == "trimmed":
            return CopyFaultCause(CopyFaultKind.OVERTAKEN, start, start + 1, "")
        key, value = words[start][:1].encode(), words[start][1:].encode() or None
        batch = build_batch(
            [Record(key=key, value=value)] * (key != b"."), last_offset_delta=0, base_timestamp=1
        )
        return batches.chunk_of(start.to_bytes(8) + batch[8:], start, end)

    return read


@pytest.mark.parametrize("window_records", [8, 1000])
@pytest.mark.parametrize(
    ("copy", "source", "found"),
    [
        ("a1 b1", "a1 b1 c1", None),
        ("a1 b1 c1", "a1 b2 c1", (CopyFaultKind.TRUNCATED, 1)),
        ("a1" + " b1" * 50, "a1" + " b2" * 50, (CopyFaultKind.TRUNCATED, 1)),
        ("a1" + " b1" * 50, "a1" + " ." * 50 + " b2", None),
        ("a1 c1" + " b1" * 50, "a1" + " ." * 51 + " b2", (CopyFaultKind.TOMBSTONES, 52)),
        ("a1" + " b1" * 50, "a2" + " ." * 50 + " b2", (CopyFaultKind.TRUNCATED, 0)),
        ("a1 b1 b", "a1 . .", None),
        ("a1 b1 a", "a1 b1 . c1", (CopyFaultKind.TOMBSTONES, 3)),
        ("a1 . .", "a1 b1 b", None),
        ("a1 .", "a1 b1 b2", None),
        ("a1 .", "a1 b1", (CopyFaultKind.TOMBSTONES, 2)),
        ("a1 b1", "trimmed trimmed c1", None),
        ("trimmed b1", "a1 b2", (CopyFaultKind.TRUNCATED, 1)),
    ],
    ids=lambda each: str(each)[:16],
)
def test_which_differences_compaction_explains(copy, source, found, window_records, monkeypatch):
    async def source_end():
        return len(source.split())

    monkeypatch.setattr(continuity, "WINDOW_RECORDS_MAX", window_records)
    work = continuity.diverged(
        reader(source),
        reader(copy),
        OffsetSpan(0, len(copy.split())),
        is_compacted=True,
        source_end=source_end,
    )
    with pytest.raises(StopIteration) as ended:
        work.send(None)
    assert (ended.value.value and ended.value.value[:2]) == found


MUTANTS = [
    (ClusterSource._compared, "cause or at", "at", (same_values_again, "backup", False, 3)),
    (ClusterSource._compared, "cause or at", "at", (same_values_again, "mirror", True, 3)),
    (
        batches.fingerprint,
        "crc32c(view[_TIMESTAMPS])",
        "0",
        (same_values_again, "backup", False, 3),
    ),
    (Copier._leave_out_idle, "_check(known,", "_check({},", (same_values_again, "backup", True, 2)),
    (
        ClusterSource.read,
        "self._is_checked(topic_partition, at, connections[partition])",
        "True",
        (rewound_during_a_cycle,),
    ),
    (BackupTarget.begin, "self._resumer.forget_listings()", "pass", (segments_without_a_point,)),
    (Copier._leave_out_idle, "task.start < task.reading.first", "False", (undone_trim,)),
    (
        continuity.diverged,
        "return await comparison",
        "return None and comparison",
        (compacted_end, "backup", True),
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, story", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, story, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        tell(*story)
