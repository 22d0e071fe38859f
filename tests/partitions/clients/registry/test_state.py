"""Records as Confluent's registry writes them, also old, rare and broken ones."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.clients.registry import changes
from partitions.protocol.records import Record
from partitions.protocol.schemas import records
from partitions.protocol.schemas.records import Metadata, SchemaReference, SchemaValue
from partitions.protocol.schemas.state import RegistryState
from tests.partitions.clients.registry.records import after, numbers, record, schema


def test_keys_and_values_are_confluents_byte_for_byte() -> None:
    references = (SchemaReference("b.proto", "b", 2),)
    value = SchemaValue(
        id=7, schema_type="PROTOBUF", references=references, schema="x", deleted=False
    )
    written = [
        records.schema("a", 1, value),
        records.config(None, {"compatibilityLevel": "FULL"}),
        records.mode("a", "IMPORT"),
        records.delete_subject("a", 3),
    ]
    assert [(each.key.decode(), each.value.decode()) for each in written] == [
        (
            '{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}',
            '{"subject":"a","version":1,"id":7,"schemaType":"PROTOBUF","references":'
            '[{"name":"b.proto","subject":"b","version":2}],"schema":"x","deleted":false}',
        ),
        ('{"keytype":"CONFIG","subject":null,"magic":0}', '{"compatibilityLevel":"FULL"}'),
        ('{"keytype":"MODE","subject":"a","magic":0}', '{"subject":"a","mode":"IMPORT"}'),
        ('{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}', '{"subject":"a","version":3}'),
    ]


def test_the_guid_is_the_md5_of_text_references_metadata_and_rules() -> None:
    value = SchemaValue(
        id=1,
        schema="s",
        references=(SchemaReference("n", "t", 2),),
        metadata=Metadata(properties={"b": "2", "a": "1"}),
        rule_set={"domainRules": [{"name": "r", "kind": "CONDITION", "disabled": False}]},
    )
    assert value.guid() == hashlib.md5(b"snt\0\0\0\2\1a1b2\1rCONDITION").digest()


def test_old_and_rare_records() -> None:
    state = after(
        record("NOOP", None),
        schema("a", 1, 1),  # the first releases had no `deleted`
        schema("a", 2, 2, deleted=False, offset=5, ts=6, references=[], schemaType="JSON"),
        schema("b", 1, 1, deleted=True),
        record("CONFIG", {"compatibilityLevel": "NONE"}),  # a key without a subject
        record("CONFIG", {"subject": "a", "normalize": True, "alias": None}, subject="a"),
        record("MODE", {"mode": "READONLY"}, subject="b"),
        record("DELETE_SUBJECT", {"subject": "a", "version": 1}, subject="a"),
        record("DELETE_SUBJECT", None, subject="a"),
        record("CLEAR_SUBJECT", {"subject": "b"}, subject="b"),
    )
    assert (numbers(state, "a"), numbers(state, "a", deleted=True)) == ([2], [1, 2])
    assert list(state.subjects) == ["a"]
    assert state.config("a") == {"compatibilityLevel": "NONE", "normalize": True}
    assert (state.mode("a"), state.mode("b"), state.skipped) == ("READWRITE", "READONLY", 0)
    state.apply(record("CLEAR_SUBJECT", {}, subject=None))
    assert (list(state.schemas), state.context().max_id) == ([2], 2)


@pytest.mark.parametrize(
    ("broken", "max_id"),
    [
        (schema("b", 1, 1, schema='"other"'), 1),
        (schema(":.:a", 1, 9), 9),
        (schema("b", 1, 9, references=7), 9),
        (schema("b", 1, 9, md5="a"), 9),
        (schema("b", 1, 9, ruleSet={"domainRules": 1}), 9),
        (record("SCHEMA", b"\xff", subject="b", version=1), 2),
        (record("SCHEMA", {"id": 9, "schema": "x"}), 9),
        (Record(key=None, value=b'{"id": 9}'), 9),
        (Record(key=b"[" * 5000, value=b"?"), 2),
        (record("CONFIG", b"[]", subject="a"), 1),
        (record("ASSOC", {}, subject="a"), 1),
    ],
)
def test_what_cannot_be_used_is_skipped_and_its_id_is_not_free(broken: Record, max_id: int) -> None:
    state = after(schema("a", 1, 1), broken)
    assert (state.skipped, state.context().max_id, list(state.subjects)) == (1, max_id, ["a"])
    assert state.schemas[1].value.schema == '"1"'


@given(st.lists(st.tuples(st.integers(0, 4), st.sampled_from("ab"), st.integers(1, 3))))
def test_compaction_changes_nothing(steps: list[tuple[int, str, int]]) -> None:
    state, log = RegistryState(), {}
    for kind, subject, number in steps:
        value = SchemaValue(id=-1, schema=str(number))
        try:
            if kind == 0:
                change = changes.register(state, subject, state.next_version(subject), value)
            elif kind < 3:
                change = changes.delete_version(state, subject, number, kind == 2)
            else:
                change = changes.delete_subject(state, subject, kind == 4)
        except changes.RegistryRefusal:
            continue
        for each in change.records:
            state.apply(each)
            log.pop(each.key, None)
            log[each.key] = each

    def versions(of: RegistryState) -> list[object]:
        found = (each for subject in "ab" for each in of.versions(subject, deleted=True))
        return [(each.subject, each.number, each.schema.id, each.is_deleted) for each in found]

    assert versions(after(*(each for each in log.values() if each.value))) == versions(state)
