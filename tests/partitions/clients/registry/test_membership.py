"""Which schemas belong to a topic, by each strategy."""

import pytest

from metadata.cluster.settings.schemas import RECORD_NAME, TOPIC_NAME, TOPIC_RECORD_NAME
from partitions.protocol.schemas.membership import belongs
from tests.partitions.clients.registry.records import after, record, schema


def test_by_the_topics_name() -> None:
    state = after(
        schema("t-value", 1, 1, deleted=True),
        schema("t-key", 1, 2),
        schema(":.eu:t-value", 1, 3),
        record("CONFIG", {"alias": ":.eu:t-value"}, subject="u-value"),
    )
    for topic, ids in {"t": [1], "u": [3], "v": []}.items():
        assert [n for n in range(5) if belongs(state, topic, "value", TOPIC_NAME, n)] == ids


@pytest.mark.parametrize(
    ("kind", "text", "name"),
    [
        ("AVRO", '{"type":"record","namespace":"a","name":"R","fields":[]}', "a.R"),
        ("AVRO", '"string"', "string"),
        ("JSON", '{"title":"Order","type":["object"]}', "Order"),
        ("PROTOBUF", 'syntax = "proto3"; package a.b; message M { message N {} }', "a.b.M.N"),
    ],
)
def test_by_the_records_name(kind: str, text: str, name: str) -> None:
    for subject, strategies in {
        name: [RECORD_NAME],
        f"t-{name}": [TOPIC_RECORD_NAME],
        f"u-{name}": [],
        "t-value": [],
    }.items():
        state = after(schema(subject, 1, 1, schema=text, schemaType=kind))
        both = (RECORD_NAME, TOPIC_RECORD_NAME)
        assert [each for each in both if belongs(state, "t", "value", each, 1)] == strategies
