from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from metadata.cluster import records as r
from metadata.cluster.codec import ENTRY_BYTES_MAX, encode_entry
from metadata.cluster.decisions import forget_remote_topic
from metadata.cluster.errors import ImageError, RecordError, UnknownRecord
from metadata.cluster.image import (
    EMPTY_IMAGE,
    ImageDelta,
    decode_snapshot,
    difference,
    encode_snapshot,
    state_hash,
)
from metadata.cluster.image.snapshot import MAGIC, snapshot_parts
from metadata.cluster.machine import MetadataStateMachine
from raftlog.types import LogPosition
from tests.kits.metadata.samples import after, cluster, uuid
from tests.metadata.cluster.histories import History, view_of


@given(st.integers(0, 2**32))
@settings(max_examples=100, deadline=None)
def test_a_snapshot_is_the_image(seed: int) -> None:
    history = History(seed)
    image = after(EMPTY_IMAGE, history.records(60))
    data = encode_snapshot(image)
    copy = decode_snapshot(data)
    assert copy.position == image.position
    assert view_of(copy) == view_of(image)
    assert state_hash(copy) == state_hash(image)
    assert not difference(image, copy)
    assert encode_snapshot(copy) == data
    more = history.records(20)
    assert view_of(after(copy, more)) == view_of(after(image, more))


@given(st.integers(0, 2**32))
@settings(max_examples=50, deadline=None)
def test_different_states_have_different_hashes(seed: int) -> None:
    history = History(seed)
    image = after(EMPTY_IMAGE, history.records(30))
    new = after(image, history.records(1))
    is_same = replace(new, position=image.position) == image
    assert is_same == (state_hash(new) == state_hash(image))


def test_the_order_of_history_does_not_show() -> None:
    one: list[r.Record] = [r.TopicCreated(uuid(1), "a"), r.TopicCreated(uuid(2), "b")]
    two: list[r.Record] = [
        r.ConfigSet(r.ConfigResourceType.BROKER, "", key, "1") for key in ("log.roll.ms", "a.b")
    ]
    forth = after(cluster([None]), [*one, *two])
    back = after(cluster([None]), [*reversed(two), *reversed(one)])
    assert list(forth.topics) != list(back.topics)
    assert encode_snapshot(forth) == encode_snapshot(back)


def test_the_empty_image_has_a_snapshot() -> None:
    assert view_of(decode_snapshot(encode_snapshot(EMPTY_IMAGE))) == view_of(EMPTY_IMAGE)


def test_a_large_image_is_cut_into_frames() -> None:
    image = cluster([None])
    for first in range(0, 240, 60):
        configs: list[r.Record] = [
            r.ConfigSet(r.ConfigResourceType.BROKER, "", f"k{n}", "9" * 32_000)
            for n in range(first, first + 60)
        ]
        topics: list[r.Record] = [
            r.TopicCreated(uuid(n + 1), f"t{n}") for n in range(first * 10, first * 10 + 600)
        ]
        image = after(image, configs + topics)
    data = encode_snapshot(image)
    assert len(data) > 3 * ENTRY_BYTES_MAX
    assert state_hash(decode_snapshot(data)) == state_hash(image)


@given(st.integers(0, 2**32), st.integers(0, 10**6), st.integers(1, 255))
@settings(max_examples=100, deadline=None)
def test_damaged_snapshots_are_refused(seed: int, at: int, flip: int) -> None:
    data = bytearray(encode_snapshot(after(EMPTY_IMAGE, History(seed).records(10))))
    at %= len(data)
    data[at] ^= flip
    try:
        copy = decode_snapshot(bytes(data))
    except RecordError, ImageError:
        return
    pytest.fail(f"byte {at} changed, and it became {copy}")


@given(st.integers(0, 10**6))
@settings(max_examples=100, deadline=None)
def test_truncated_snapshots_are_refused(length: int) -> None:
    data = encode_snapshot(after(EMPTY_IMAGE, History(1).records(10)))
    with pytest.raises(RecordError):
        decode_snapshot(data[: length % len(data)])


def test_trailing_bytes_and_strange_versions_are_refused() -> None:
    data = encode_snapshot(EMPTY_IMAGE)
    for bad in (data + b"\x00", data + b"\x00\x00\x00\x00", b"", b"QRMJ" + data[4:], MAGIC):
        with pytest.raises(RecordError):
            decode_snapshot(bad)
    newer = bytearray(data)
    assert newer[9] == 1
    newer[9] = 2
    with pytest.raises(UnknownRecord, match="version 2"):
        decode_snapshot(bytes(newer))


def test_the_machine_applies_entries_in_order_and_restores_snapshots() -> None:
    machine = MetadataStateMachine()
    seen: list[ImageDelta] = []
    machine.watch(lambda image, delta: seen.append(delta))
    delta = machine.apply(encode_entry([r.ClusterCreated("c", 1)]), LogPosition(2, 3, 11))
    assert delta.cluster
    assert seen == [delta]
    assert machine.image.position == (2, 3, 11)
    with pytest.raises(ImageError, match="was already applied"):
        machine.apply(encode_entry([r.FeatureLevelSet(2)]), LogPosition(2, 3, 11))
    with pytest.raises(RecordError):
        machine.apply(b"nonsense", LogPosition(3, 3, 12))
    assert machine.image.position.index == 2

    other = MetadataStateMachine()
    other.restore(machine.snapshot())
    assert other.image == machine.image
    machine.apply(encode_entry([r.FeatureLevelSet(2)]), LogPosition(4, 3, 12))
    with pytest.raises(ImageError, match="older"):
        machine.restore(other.snapshot())
    other.watch(lambda image, delta: seen.append(delta))
    other.restore(machine.snapshot())
    other.restore(machine.snapshot())
    assert [delta.cluster for delta in seen] == [True] * 3, "what changes nothing is not told"


def test_a_snapshot_may_stand_for_a_later_position_than_the_images() -> None:
    image = after(EMPTY_IMAGE, History(1).records(60))
    later = image.position._replace(index=image.position.index + 3)
    data = b"".join(snapshot_parts(image, later))
    assert decode_snapshot(data) == replace(image, position=later)


def test_a_topic_that_was_tiered_is_remembered_until_its_objects_are_gone() -> None:
    def tiered(value: str) -> r.ConfigSet:
        return r.ConfigSet(r.ConfigResourceType.TOPIC, "t", "remote.storage.enable", value)

    image = after(cluster([None]), [r.TopicCreated(uuid(5), "t"), tiered("false")])
    assert not image.remote_topics
    image = after(image, [tiered("True"), tiered("false")])
    assert not forget_remote_topic(image, uuid(5)).records
    image = after(image, [r.TopicDeleted(uuid(5)), r.TopicCreated(uuid(6), "t")])
    image = decode_snapshot(encode_snapshot(image))
    assert image.remote_topics == {uuid(5): "t"}
    assert not after(image, forget_remote_topic(image, uuid(5)).records).remote_topics
