"""What may be proposed can be applied, saved in a snapshot and loaded."""

import pytest

from metadata.cluster import codec
from metadata.cluster import records as r
from metadata.cluster.decisions import Decision, Pipeline, validation
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import decode_snapshot, encode_snapshot, snapshot
from tests.kits.metadata.samples import after, cluster, registered, replica, uuid

WIDE = "\U0001f600"
"""Four bytes."""
KEYS = r.ScramCredential(bytes(256), 4096, bytes(64), bytes(64))


def text(number, characters):
    return chr(0x10000 + number) + WIDE * (characters - 1)


def setting(number, characters=codec.CONFIG_VALUE_CHARACTERS_MAX):
    return r.ConfigSet(r.ConfigResourceType.GROUP, text(number, 249), WIDE * 249, WIDE * characters)


def broker(number):
    listeners = (
        r.AdvertisedListener(WIDE * 64, WIDE * 255, 9092, WIDE * 32),
    ) * codec.LISTENERS_MAX
    features = (r.FeatureRange(WIDE * 64, 1, 1),) * 64
    addresses = listeners, WIDE * 255, 1, WIDE * 255
    return r.BrokerRegistered(number, uuid(1), uuid(2), *addresses, features, number + 1)


LARGEST = {
    "users": lambda n: r.ScramCredentialSet(text(n, 1000), 1, KEYS),
    "rules": lambda n: r.AclSet(r.Acl(2, text(n, 1000), 3, WIDE * 1000, WIDE * 255, 2, 3), True),
    "quotas": lambda n: r.QuotaSet(r.QuotaEntity(*[text(n, 1000)] * 3), WIDE * 249, WIDE * 32),
    "settings": setting,
    "topics": lambda n: r.TopicCreated(uuid(n + 1), text(n, 249)),
    "deleted topics": lambda n: r.RemoteTopicSet(uuid(n + 1), text(n, 249), True),
    "brokers": broker,
}


@pytest.mark.parametrize("kind", LARGEST)
def test_a_snapshot_holds_more_than_an_entry_of_the_largest_records(kind):
    count = codec.ENTRY_BYTES_MAX // len(codec.encode_entry([LARGEST[kind](0)])) + 20
    image = after(cluster([None]), [LARGEST[kind](number) for number in range(count)])
    data = encode_snapshot(image)
    assert len(data) > codec.ENTRY_BYTES_MAX
    assert decode_snapshot(data) == image
    assert max(map(len, snapshot._split(data))) < snapshot.FRAME_BYTES + 8


@pytest.mark.parametrize("count", [1, 22, 23, 24, 25, 255, 256, 257, 1999, 2000, 2001, 4001])
def test_entries_are_cut_at_their_count(count):
    records = [r.TopicDeleted(uuid(number)) for number in range(count)]
    entries = list(codec.encode_entries(records, 2000, 10**6))
    assert entries == [codec.encode_entry(records[at : at + 2000]) for at in range(0, count, 2000)]


def test_entries_are_cut_at_their_size():
    records = [setting(0, 10)] * 3
    size = len(codec.encode_entry(records[:1])) - 3
    for limit, counts in ((1, [1, 1, 1]), (2 * size - 1, [1, 1, 1]), (2 * size, [2, 1])):
        found = [codec.decode_entry(each) for each in codec.encode_entries(records, 9, limit)]
        assert list(map(len, found)) == counts


def refusal(pipeline, records):
    before, proposed = pipeline.image, []
    with pytest.raises(MetadataError) as caught:
        pipeline.proposed(Decision(tuple(records), None), proposed.append)
    assert (pipeline.image, proposed) == (before, [])
    return caught.value


@pytest.mark.parametrize(
    ("records", "reason"),
    [
        ([r.ScramCredentialSet("u" * 1001, 1, KEYS)], "ScramCredentialSet.user"),
        ([r.ScramCredentialSet("\ud800", 1, KEYS)], "half a surrogate pair"),
        ([r.QuotaSet(r.QuotaEntity("u"), "k", "9" * 33)], "QuotaSet.value"),
        ([r.PartitionHistory(uuid(1), 0, 0, (), -1)], "settled_term"),
        ([r.ProducerIdsAllotted(0, 2**63, 1)], "first"),
        ([r.VotersSet(tuple(range(16)))], "16 items"),
        ([setting(number) for number in range(16)], "several requests"),
        ([r.TopicDeleted(uuid(1))] * 20_001, "20001 records"),
        ([r.TopicDeleted(uuid(1))], "there is no topic"),
        ([r.VotersSet((1, 1))], "different nodes"),
        ([registered(1, 0)], "are taken"),
        ([r.FeatureLevelSet(LEVEL_MAX + 1)], "only supports levels up to"),
        (
            [
                r.TopicCreated(uuid(1), "t"),
                *[r.PartitionAssigned(uuid(1), 0, 1, (replica(0),), 0)] * 2,
            ],
            "the epoch rises",
        ),
    ],
)
def test_what_would_stop_the_brokers_is_not_proposed(records, reason):
    error = refusal(Pipeline(cluster([None])), records)
    assert (error.code, reason in error.message) == (ErrorCode.INVALID_REQUEST, True), error


@pytest.mark.parametrize("kind", ["users", "rules", "quotas", "settings"])
def test_the_state_has_a_limit_and_can_always_shrink(kind, monkeypatch):
    make = LARGEST[kind]
    image = after(cluster([None]), [make(number) for number in range(4)])
    assert 0.9 < image.users_bytes / len(encode_snapshot(image)) < 1
    monkeypatch.setattr(validation, "USERS_BYTES_MAX", image.users_bytes // 2)
    pipeline = Pipeline(image)
    assert refusal(pipeline, [make(4)]).code is ErrorCode.POLICY_VIOLATION
    pipeline.proposed(Decision((r.BrokerFenced(0, 0), make(0)), None))
    for number in range(4):
        fields = [getattr(make(number), name) for name in make(number).__slots__]
        deletion = type(make(0))(*fields[:-1], False if kind == "rules" else None)
        pipeline.proposed(Decision((deletion,), None))
    assert pipeline.image.users_bytes == 0
    pipeline.proposed(Decision((make(4),), None))
