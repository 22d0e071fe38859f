"""The manifest in the bucket, and the rules of removal."""

import pytest

from partitions.broker.storage.remote.manifest import (
    BadManifest,
    ManifestWriter,
    RemoteManifest,
    TopicFacts,
    head_key,
    page_key,
    read_manifest,
)
from partitions.broker.storage.remote.segments import NO_SEGMENTS, RemoteList, RemoteSegment
from partitions.broker.tiering.garbage import RemoteGarbage
from partitions.object_stores.seam import ObjectMissing, ObjectStoreError
from partitions.testing.object_store import MemoryObjectStore
from raftlog.tasks import run
from raftlog.testing.reactor import VirtualReactor

PREFIX = "cluster/topic/1"
FACTS = TopicFacts("t", bytes(16), 2, {"retention.ms": "5"})
PAGE = 4


def segment(number: int, term: int = 3, serial: int = 7, prefix: str = PREFIX) -> RemoteSegment:
    return RemoteSegment(prefix, 10 * number, 10 * number + 10, term, serial, 100, 1, 1, 20, 9)


def segments(first: int, stop: int) -> RemoteList:
    return NO_SEGMENTS.extended([segment(number) for number in range(first, stop)])


class Rig:
    def __init__(self) -> None:
        self.reactor = VirtualReactor("manifest")
        self.store = MemoryObjectStore(self.reactor)
        self.objects = self.store.bucket.objects
        self.store.bucket.page_objects = 3

    def writer(self, term: int) -> ManifestWriter:
        return ManifestWriter(self.store, PREFIX, term, PAGE)

    def write(self, writer: ManifestWriter, log_start: int, rows: RemoteList) -> None:
        ended: list[ObjectStoreError | None] = []
        run(writer.write(FACTS, log_start, rows), ended.append, ObjectStoreError)
        assert self.reactor.run_until(lambda: bool(ended), limit_us=1 << 40)
        assert ended == [None]

    def read(self) -> RemoteManifest | ObjectStoreError:
        found: list[RemoteManifest | ObjectStoreError] = []
        read_manifest(self.store, PREFIX, found.append)
        assert self.reactor.run_until(lambda: bool(found), limit_us=1 << 40)
        return found[0]


def manifest(log_start: int, end: int, rows: RemoteList) -> RemoteManifest:
    return RemoteManifest("t", bytes(16), 2, {"retention.ms": "5"}, log_start, end, tuple(rows))


def test_each_change_is_read_back_and_costs_the_same_at_any_length() -> None:
    rig, sizes = Rig(), []
    writer = rig.writer(3)
    assert isinstance(rig.read(), ObjectMissing)
    for count in range(5 * PAGE):
        before = sum(map(len, rig.objects.values()))
        rig.write(writer, 0, segments(0, count))
        sizes.append(sum(map(len, rig.objects.values())) - before)
        assert rig.read() == manifest(0, 10 * count, segments(0, count))
    assert sizes[-PAGE:] == sizes[-2 * PAGE : -PAGE]


def test_a_new_leader_keeps_the_pages_and_a_deposed_one_never_wins() -> None:
    rig = Rig()
    former = rig.writer(9)
    rig.write(former, 0, segments(0, 13))
    puts = rig.store.bucket.requests["put"]
    rig.write(rig.writer(10), 0, segments(0, 14))
    assert rig.store.bucket.requests["put"] == puts + 1
    rig.write(former, 5, segments(0, 13))
    assert rig.read() == manifest(0, 140, segments(0, 14))


@pytest.mark.parametrize("log_start", [5, 40, 45, 85, 125, 130, 200])
def test_no_page_below_the_log_start_is_needed(log_start: int) -> None:
    rig, left = Rig(), segments(0, 13).trimmed(log_start)
    writer = rig.writer(3)
    rig.write(writer, 0, segments(0, 13))
    rig.write(writer, log_start, left)
    for key in [*filter(RemoteGarbage(PREFIX, 3, log_start, left, (3, 2), 7).has, rig.objects)]:
        del rig.objects[key]
    assert len(rig.objects) == 1 + sum(end > log_start for end in (40, 80, 120))
    assert rig.read() == manifest(log_start, max(130, log_start), left)


@pytest.mark.parametrize("key", [head_key(PREFIX, 3, 1), page_key(segment(3))])
def test_damage_is_an_error_that_names_the_object(key: str) -> None:
    rig = Rig()
    rig.write(rig.writer(3), 0, segments(0, 9))
    good = rig.objects[key]
    for data in (b"", good[:-1], good[:40] + b"?" + good[41:], rig.objects[page_key(segment(7))]):
        rig.objects[key] = data
        assert isinstance(found := rig.read(), BadManifest) and key in str(found)


def test_a_missing_page_is_not_taken_for_a_shorter_log() -> None:
    rig = Rig()
    rig.write(rig.writer(3), 0, segments(0, 9))
    del rig.objects[page_key(segment(3))]
    assert isinstance(rig.read(), BadManifest)


@pytest.mark.parametrize(
    ("key", "goes"),
    [
        (segment(2).data_key, False),
        (segment(2).index_key, False),
        (page_key(segment(2)), False),
        (segment(1).data_key, True),
        (segment(1, term=5).index_key, True),
        (page_key(segment(1)), True),
        (segment(2, term=4).data_key, True),
        (segment(4, term=4).data_key, True),
        (segment(4, term=5).data_key, False),
        (segment(4, term=5, serial=6).data_key, True),
        (segment(4, term=6, serial=0).data_key, False),
        (segment(1, prefix=f"{PREFIX}0").data_key, False),
        (segment(1, prefix=f"{PREFIX}/copy").data_key, False),
        (f"{PREFIX}/notes.txt", False),
        (head_key(PREFIX, 4, 99), True),
        (head_key(PREFIX, 5, 1), True),
        (head_key(PREFIX, 5, 2), False),
        (head_key(PREFIX, 5, 3), False),
        (head_key(PREFIX, 6, 1), False),
    ],
)
def test_what_the_leader_of_term_5_may_remove(key: str, goes: bool) -> None:
    assert RemoteGarbage(PREFIX, 5, 25, segments(2, 4), head=(5, 2), serial=7).has(key) is goes
