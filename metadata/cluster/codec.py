"""Encodes metadata records as CBOR, and decodes them strictly.

An entry is `[ENVELOPE, [record, ...]]` and a record `[type, version, [field, ...]]`. Only arrays,
integers, text, byte strings, booleans and null appear: no maps, tags, floats or indefinite lengths.
Only the canonical encoding of an entry is accepted. That rules out trailing bytes, and gives equal
states equal bytes.

Type numbers and versions are never reused. A type that gains a field gets a new version with a new
row in `ROWS`; the old row stays, with a `make` that supplies the new field's default.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import cbor2

from metadata.cluster import records as r
from metadata.cluster.acls import Acl
from metadata.cluster.errors import RecordError, UnknownRecord
from metadata.cluster.feature_range import FeatureRange
from raftlog.cbor_schema import (
    BOOL,
    Bytes,
    CborSchema,
    Id,
    Int,
    Items,
    Maybe,
    OneOf,
    SchemaError,
    Struct,
    Text,
    shown,
)
from raftlog.types import shared_replica_id
from raftlog.untrusted_cbor import InvalidCbor, decode_stored

ENVELOPE = 1
"""The format version that begins every entry, `[ENVELOPE, records]`. Entries with another version
are refused."""
ENTRY_BYTES_MAX = 2 * 1024 * 1024
"""An encoded entry is never larger: a topic of 10,000 partitions with 7 replicas fits."""
RECORDS_PER_ENTRY_MAX = 20_000
DEPTH_MAX = 8
"""CBOR arrays in an entry of the metadata log may nest this many levels deep. The deepest record, a
broker's registration with its listeners, needs six."""
CONFIG_VALUE_CHARACTERS_MAX = 32_768
LISTENERS_MAX = 16
REPLICAS_MAX = 15
VOTERS_MAX = 15
STOPPING_MAX = 256
QUEUE_TOPICS_MAX = 20_000
_INT32 = 2**31 - 1
_INT64 = 2**63 - 1

NODE = Int(0, _INT32)
EPOCH = Int(0, _INT64)
GROUP = Int(1, _INT64)
COUNT = Int(1, 1_000_000)
UUID = Id(16)
NAME = Text(249, low=1)
HOST = Text(255, low=1)
PORT = Int(1, 65_535)
STOPPING = Struct(r.StoppingBroker, (("node", NODE), ("incarnation", UUID)))
LEVEL = Int(0, 65_535)


LISTENER = Struct(
    r.AdvertisedListener,
    (
        ("name", Text(64, low=1)),
        ("host", HOST),
        ("port", PORT),
        ("security_protocol", Text(32, low=1)),
    ),
)
FEATURE = Struct(FeatureRange, (("name", Text(64, low=1)), ("low", LEVEL), ("high", LEVEL)))
REPLICA = Struct(shared_replica_id, (("node", NODE), ("directory", UUID)))

SMALL = Int(0, 127)
PRINCIPAL = Text(1_000, low=1)
ACL = Struct(
    Acl,
    (
        ("resource_type", SMALL),
        ("resource_name", PRINCIPAL),
        ("pattern_type", SMALL),
        ("principal", PRINCIPAL),
        ("host", HOST),
        ("operation", SMALL),
        ("permission", SMALL),
    ),
)
_KEY = Bytes(64, low=16)
CREDENTIAL = Struct(
    r.ScramCredential,
    (
        ("salt", Bytes(256, low=1)),
        ("iterations", Int(4_096, _INT32)),
        ("stored_key", _KEY),
        ("server_key", _KEY),
    ),
)
_ENTITY_NAME = Maybe(Text(1_000))
QUOTA_ENTITY = Struct(
    r.QuotaEntity, (("user", _ENTITY_NAME), ("client_id", _ENTITY_NAME), ("ip", _ENTITY_NAME))
)


class Row(NamedTuple):
    """Describes how one version of one type of metadata record is encoded: its type number, its
    version, its class and its fields."""

    code: int
    version: int
    type: type[Any]
    fields: tuple[tuple[str, CborSchema], ...]
    make: Callable[..., r.Record] | None = None
    """Builds today's record from the fields of an older version; None to call the record's
    class."""


_FENCING = (("node", NODE), ("epoch", EPOCH))
OPERATION_FIELDS: tuple[tuple[str, CborSchema], ...] = (
    ("kind", OneOf(r.OperationKind)),
    ("subject", EPOCH),
    ("nodes", Maybe(Items(NODE, REPLICAS_MAX))),
)
OWNER_TOKEN_FIELDS: tuple[tuple[str, CborSchema], ...] = (
    ("generation", EPOCH),
    ("number", EPOCH),
    ("token", UUID),
    ("previous", Maybe(UUID)),
    ("url", Text(CONFIG_VALUE_CHARACTERS_MAX)),
    ("recovery", Text(64)),
    ("interval_ms", COUNT),
    ("may_remove", BOOL),
)
_QUEUE_TOPICS = Struct(
    r.QueueTopics,
    (("ids", Items(UUID, QUEUE_TOPICS_MAX)), ("epoch", EPOCH), ("is_assumed", BOOL)),
)

ROWS: tuple[Row, ...] = (
    Row(1, 1, r.ClusterCreated, (("cluster_id", Text(64, low=1)), ("feature_level", LEVEL))),
    Row(2, 1, r.FeatureLevelSet, (("feature_level", LEVEL),)),
    Row(
        3,
        1,
        r.BrokerRegistered,
        (
            ("node", NODE),
            ("directory", UUID),
            ("incarnation", UUID),
            ("listeners", Items(LISTENER, LISTENERS_MAX)),
            ("peer_host", HOST),
            ("peer_port", PORT),
            ("rack", Maybe(Text(255, low=1))),
            ("features", Items(FEATURE, 64)),
            ("epoch", EPOCH),
        ),
    ),
    Row(4, 1, r.BrokerFenced, _FENCING),
    Row(5, 1, r.BrokerUnfenced, _FENCING),
    Row(6, 1, r.BrokerRemoved, _FENCING),
    Row(7, 1, r.TopicCreated, (("topic_id", UUID), ("name", NAME))),
    Row(8, 1, r.TopicDeleted, (("topic_id", UUID),)),
    Row(
        9,
        1,
        r.PartitionAssigned,
        (
            ("topic_id", UUID),
            ("partition", NODE),
            ("group", GROUP),
            ("replicas", Items(REPLICA, REPLICAS_MAX)),
            ("assignment_epoch", EPOCH),
        ),
    ),
    Row(
        10,
        1,
        r.ConfigSet,
        (
            ("resource_type", OneOf(r.ConfigResourceType)),
            ("resource_name", Text(249)),
            ("key", NAME),
            ("value", Maybe(Text(CONFIG_VALUE_CHARACTERS_MAX))),
        ),
    ),
    Row(11, 1, r.ProducerIdsAllotted, (("node", NODE), ("first", EPOCH), ("count", COUNT))),
    Row(
        12,
        1,
        r.CountersSet,
        (("next_group_id", GROUP), ("next_producer_id", EPOCH), ("next_broker_epoch", EPOCH)),
    ),
    Row(
        13,
        1,
        r.PartitionHistory,
        (
            ("topic_id", UUID),
            ("partition", NODE),
            ("assignment_epoch", EPOCH),
            ("former", Items(REPLICA, REPLICAS_MAX)),
            ("settled_term", EPOCH),
        ),
    ),
    Row(14, 1, r.VotersSet, (("nodes", Items(NODE, VOTERS_MAX)),)),
    Row(15, 1, r.AclSet, (("acl", ACL), ("exists", BOOL))),
    Row(
        16,
        1,
        r.ScramCredentialSet,
        (("user", PRINCIPAL), ("mechanism", SMALL), ("credential", Maybe(CREDENTIAL))),
    ),
    Row(
        17,
        1,
        r.QuotaSet,
        (("entity", QUOTA_ENTITY), ("key", NAME), ("value", Maybe(Text(32, low=1)))),
    ),
    Row(18, 1, r.StoreFoundersSet, (("founders", Items(REPLICA, VOTERS_MAX)),)),
    Row(19, 1, r.RemoteTopicSet, (("topic_id", UUID), ("name", NAME), ("exists", BOOL))),
    Row(22, 1, r.OwnerTokenSet, OWNER_TOKEN_FIELDS),
    Row(25, 1, r.WishSet, OPERATION_FIELDS),
    Row(
        26,
        1,
        r.PartitionRecreated,
        (("topic_id", UUID), ("partition", NODE), ("first_term", EPOCH)),
    ),
    Row(40, 1, r.StopReserved, (("number", EPOCH), ("holders", Items(STOPPING, STOPPING_MAX)))),
    Row(41, 1, r.QueueSet, (("group", NAME), ("topics", Maybe(_QUEUE_TOPICS)))),
    Row(50, 1, r.TopicDated, (("topic_id", UUID), ("created_ms", EPOCH))),
)


class _Coder(NamedTuple):
    code: int
    version: int
    type: type[Any]
    body: Struct


def _coder(row: Row) -> _Coder:
    return _Coder(row.code, row.version, row.type, Struct(row.make or row.type, row.fields))


_BY_WIRE: dict[tuple[int, int], _Coder] = {(row.code, row.version): _coder(row) for row in ROWS}
_BY_TYPE: dict[type[Any], _Coder] = {
    row.type: _coder(row) for row in sorted(ROWS, key=lambda row: row.version)
}
_SETS_LEVEL = re.compile(rb"\x82\x01(?:[\x81-\x97]|\x98.|\x99..)\x83[\x01\x02]", re.DOTALL)
"""The start of an entry that begins with ClusterCreated or FeatureLevelSet. These two records never
appear later in an entry."""
_CODES = {row.code: row.type.__name__ for row in ROWS}


def encode_entry(records: Sequence[r.Record]) -> bytes:
    """Encode the records as one Raft entry. Raises RecordError if a field or the entry is too large
    or out of range."""
    if not 1 <= len(records) <= RECORDS_PER_ENTRY_MAX:
        raise RecordError(
            f"an entry has {len(records)} records, but must have 1..{RECORDS_PER_ENTRY_MAX}"
        )
    data = cbor2.dumps([ENVELOPE, [_pack(record) for record in records]])
    if len(data) > ENTRY_BYTES_MAX:
        raise RecordError(
            f"an entry of {len(data)} bytes, at most {ENTRY_BYTES_MAX} are allowed: divide the "
            "change into several requests"
        )
    return data


def encode_entries(records: Iterable[r.Record], count_max: int, bytes_max: int) -> Iterator[bytes]:
    """Encode any number of records as a series of entries.

    Each entry has at most `count_max` records and `bytes_max` bytes of them. A larger record gets
    an entry of its own.
    """
    encoded: list[bytes] = []
    size = 0
    for record in records:
        data = cbor2.dumps(_pack(record))
        if encoded and (len(encoded) == count_max or size + len(data) > bytes_max):
            yield _joined(encoded)
            encoded, size = [], 0
        encoded.append(data)
        size += len(data)
    if encoded:
        yield _joined(encoded)


def _joined(encoded: list[bytes]) -> bytes:
    head = cbor2.dumps([ENVELOPE, [0] * len(encoded)])[: -len(encoded)]  # A zero is one byte.
    return b"".join([head, *encoded])


def check_record(record: r.Record) -> None:
    """Raise RecordError, naming the field, if a field has the wrong type or is out of range."""
    _pack(record)


def decode_entry(data: bytes) -> tuple[r.Record, ...]:
    """Decode an entry. Raises RecordError if it is invalid, or UnknownRecord if it has an unknown
    type or version."""
    raw = decode_frame(data, ENTRY_BYTES_MAX)
    if type(raw) is not list or len(raw) != 2:
        raise RecordError(f"entry: {shown(raw)} is not [envelope, records]")
    envelope, bodies = raw
    if type(envelope) is not int or envelope != ENVELOPE:
        raise UnknownRecord(f"entry: envelope version {shown(envelope)}, known: {ENVELOPE}")
    if type(bodies) is not list or not 1 <= len(bodies) <= RECORDS_PER_ENTRY_MAX:
        raise RecordError(f"entry: {shown(bodies)} is not 1..{RECORDS_PER_ENTRY_MAX} records")
    records = tuple([_unpack(body) for body in bodies])
    require_canonical(raw, data)
    return records


def level_set_by(entry: bytes) -> int:
    """Return the feature level that the entry sets, or 0 if it sets none. Entries of other kinds
    are recognized without decoding them."""
    if not _SETS_LEVEL.match(entry):
        return 0
    try:
        first = decode_entry(entry)[0]
    except RecordError:  # It is reported when the entry is applied.
        return 0
    assert isinstance(first, r.ClusterCreated | r.FeatureLevelSet)
    return first.feature_level


def settings_in(entry: bytes) -> list[r.TopicCreated | r.ConfigSet]:
    """Return only the entry's records that affect settings. An invalid entry has none."""
    codes = [_BY_TYPE[r.TopicCreated].code], [_BY_TYPE[r.ConfigSet].code]
    try:
        raw = decode_frame(entry, ENTRY_BYTES_MAX)
        if type(raw) is not list or len(raw) != 2 or type(raw[1]) is not list:
            return []
        found = [_unpack(body) for body in raw[1] if type(body) is list and body[:1] in codes]
    except RecordError:  # It is reported when the entry is applied.
        return []
    return [each for each in found if isinstance(each, r.TopicCreated | r.ConfigSet)]


def decode_frame(data: bytes, bytes_max: int) -> object:
    """Decode the CBOR of an entry or of a snapshot's frame. Raises RecordError if it is too large
    or malformed.

    The caller must validate every value in the result, and then call `require_canonical`.
    """
    if len(data) > bytes_max:
        raise RecordError(f"{len(data)} bytes of CBOR, at most {bytes_max} are allowed")
    try:
        return decode_stored(data, depth_max=DEPTH_MAX)
    except InvalidCbor as error:
        raise RecordError(f"its CBOR is {error}") from error


def require_canonical(raw: object, data: bytes) -> None:
    """Raise RecordError unless `data` is the shortest encoding of `raw`, without trailing bytes."""
    if cbor2.dumps(raw) != data:
        raise RecordError("not canonical CBOR: trailing bytes, a tag, or a longer form was used")


def _pack(record: r.Record) -> list[object]:
    coder = _BY_TYPE[type(record)]
    try:
        return [coder.code, coder.version, coder.body.pack(record)]
    except SchemaError as error:
        raise RecordError(f"{coder.type.__name__}.{error}") from None


def _unpack(raw: object) -> r.Record:
    if type(raw) is not list or len(raw) != 3:
        raise RecordError(f"record: {shown(raw)} is not [type, version, fields]")
    code, version, body = raw
    if type(code) is not int or type(version) is not int:
        raise RecordError(f"record: type {shown(code)} and version {shown(version)} are not ints")
    coder = _BY_WIRE.get((code, version))
    if coder is None:
        raise UnknownRecord(
            f"record type {code} ({_CODES.get(code, 'unknown')}) version {version} is not known "
            "to this release: run a release at least as new as the controller's"
        )
    try:
        record: r.Record = coder.body.unpack(body)
    except SchemaError as error:
        raise RecordError(f"{coder.type.__name__}.{error}") from None
    return record
