"""Chunks, segments and recovery points, without a cluster."""

import gzip
import json
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from docs.generators.metric_tables import markdown
from partitions.clients.copy import metrics
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.repository import cover, gaps
from partitions.clients.copy.batches import chunk_of
from partitions.clients.copy.copier import CopyProgress
from partitions.clients.copy.model import BackupDamaged, CopyRefused, Quota
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    iter_records,
    split_batches,
    whole,
)
from tests.kits.clients.copies import secret

POINT = {
    "version": 1,
    "survey": {
        "cluster_id": "c",
        "taken_ms": 5,
        "topics": [
            {
                "id": "ab" * 16,
                "name": "t",
                "replication_factor": 3,
                "settings": {"retention.ms": "-1"},
                "inherited": {},
                "partitions": [{"start": 2, "end": 9}, None],
            }
        ],
        "groups": [
            {"name": "g", "offsets": [{"topic_id": "ab" * 16, "partition": 0, "offset": 4}]}
        ],
        "quotas": [{"entity": [["user", None]], "name": "producer_byte_rate", "value": 1.0}],
    },
    "copies": {"ab" * 16: [[0, 2, 7, 5], None]},
    "of a later release": True,
}
"""As docs/reference/backup-format.md has it. Every later release has to read this."""


def decoded(point):
    return layout.decode_point("key", gzip.compress(json.dumps(point).encode()))


def test_version_1_is_read_and_a_later_one_is_refused():
    point = decoded(POINT)
    assert (
        point.copies["ab" * 16][0].epoch == 7 and point.description.groups[0].offsets[0].offset == 4
    )
    assert layout.decode_point(*layout.encode_point(1, point)) == point
    with pytest.raises(CopyRefused, match="version 3"):
        decoded({"version": 3})


@pytest.mark.parametrize("point", [[], {}, {"version": 1}, POINT | {"copies": {}}])
def test_a_malformed_recovery_point_is_damaged(point):
    with pytest.raises(BackupDamaged):
        decoded(point)


def test_any_range_has_exactly_its_records():
    random, log, data = Random(1), [], bytearray()
    for base in range(0, 60, 6):
        offsets = sorted(random.sample(range(base, base + 5), random.randint(1, 5)))
        own = [
            Record(at, 100 + random.randrange(9), b"k", b"%d" % at, (("h", None),))
            for at in offsets
        ]
        codec = random.choice(list(Codec))
        data += build_batch(
            own, base_timestamp=104, base_offset=base, last_offset_delta=4, codec=codec
        )
        log += own
    for _ in range(100):
        start, end = sorted(random.sample(range(60), 2))
        chunk = chunk_of(whole(data + data[:30]), start, end)
        found = [each for _, batch in split_batches(chunk.batches) for each in iter_records(batch)]
        assert (found, chunk.end) == ([r for r in log if start <= r.offset < end], end)
    data[-1] ^= 1
    with pytest.raises(KafkaError, match="offset 54 is damaged"):
        chunk_of(data, 0, 60)


def test_overlapping_segments_cover_all_that_any_has():
    random = Random(1)
    for _ in range(300):
        ranges = sorted(sorted(random.sample(range(20), 2)) for _ in range(random.randrange(6)))
        segments = [layout.BackupSegment(*each, key="k") for each in ranges]
        start, end = sorted(random.sample(range(20), 2))
        chosen = [each for each in cover(segments, start, end) if each.key]
        missing = gaps(segments, start, end)
        lost = {at for at in range(start, end) if not any(a <= at < b for a, b in ranges)}
        assert {at for each in missing for at in range(*each)} == lost
        assert {at for s in chosen for at in range(s.start, s.end)} >= {*range(start, end)} - lost


def test_changed_or_cut_credentials_are_refused():
    passphrase = secret("right")
    sealed = passphrase.encrypt(b"keys")
    assert passphrase.decrypt(sealed) == b"keys" and sealed != passphrase.encrypt(b"keys")
    for damaged in (sealed[:-1], sealed[:35], sealed[:-1] + bytes([sealed[-1] ^ 1])):
        with pytest.raises(CopyRefused):
            passphrase.decrypt(damaged)


@pytest.mark.parametrize(("written", "typed"), [("\u00e4", "a\u0308"), ("a\u0308", "\u00e4")])
def test_a_passphrase_opens_in_either_form_of_unicode(written, typed):
    former = secret(written)
    former._secrets = [written.encode()]  # Version 1 took it as it was typed.
    assert secret(typed).decrypt(former.encrypt(b"keys")) == b"keys"


def test_a_point_that_could_not_be_read_back_is_not_written(monkeypatch):
    point = decoded(POINT)
    for change in ({"quotas": [Quota((), "rate", float("inf"))]}, {"taken_ms": -1}):
        with pytest.raises(CopyRefused):
            layout.encode_point(1, replace(point, description=replace(point.description, **change)))
    monkeypatch.setattr(layout, "POINT_BYTES_MAX", 100)
    with pytest.raises(CopyRefused, match="could not be read back"):
        layout.encode_point(1, point)


def test_a_packed_list_is_like_a_list():
    random, packed, plain = Random(1), PackedList(int), []
    for size in (0, 1, 127, 0, 128, 300):
        plain += (more := [random.randrange(99) for _ in range(size)])
        packed.extend(more)
        assert [*packed] == plain == [packed[at] for at in range(-len(packed), 0)]


def test_metrics_are_those_of_the_manual():
    page = Path(__file__).parents[4] / "docs/reference/backups.md"
    assert markdown(metrics.SECTION) in page.read_text(encoding="utf-8")
    progress = CopyProgress(0, current_ms=1000, left={("t", 0): 2, ("t", 1): 3})
    lines = metrics.exposition(progress, 3500).decode().splitlines()
    assert {"quorate_copy_lag_seconds 2.5", 'quorate_copy_offsets_left{topic="t"} 5'} <= {*lines}
