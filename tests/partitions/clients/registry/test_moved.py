"""Topics that other registries and earlier releases have written."""

import copy
import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.clients.registry import changes, repairs, review
from partitions.clients.registry.checks import SchemaDraft
from partitions.clients.registry.codes import RegistryRefusal
from partitions.protocol.records import Record
from partitions.protocol.schemas import foreign
from partitions.protocol.schemas.records import SchemaReference, SchemaValue
from partitions.protocol.schemas.state import RegistryState
from partitions.testing.logs import quiet_logs
from tests.kits.clients.registry import TOPIC, Instance, mirror, started
from tests.partitions.clients.registry.records import after, numbers, record, schema


@pytest.fixture(autouse=True, scope="module")
def _quiet():
    with quiet_logs():
        yield


def panda(plain: Record, seq: int, node: int = 0) -> Record:
    key = json.loads(plain.key) | {"seq": seq, "node": node}
    return Record(key=json.dumps(key).encode(), value=plain.value)


def answers(state: RegistryState) -> object:
    versions = [
        each for name in sorted(state.subjects) for each in state.versions(name, deleted=True)
    ]
    listed = [
        (v.subject, v.number, v.schema.id, v.schema.value.schema, v.is_deleted) for v in versions
    ]
    return listed, state.configs, state.modes


def test_redpandas_losers_are_told_by_their_seq() -> None:
    deletion = record("DELETE_SUBJECT", {"subject": "a"}, subject="a")
    state = after(
        panda(schema("gone", 1, 1), 10),
        panda(schema("gone", 2, 2), 11),
        panda(record("DELETE_SUBJECT", {"subject": "gone"}, subject="gone"), 12),
        panda(schema("a", 1, 3), 13),
        panda(schema("a", 1, 3, schema='"loser"'), 13, node=1),
        panda(deletion, 13, node=2),
        panda(record("CONFIG", {"compatibilityLevel": "NONE"}, subject="a"), 12, node=1),
        panda(schema("a", 1, 3), 13),  # a mirror has repeated it
    )
    assert (numbers(state, "gone"), numbers(state, "a")) == ([], [1])
    assert (state.schemas[3].value.schema, state.configs) == ('"3"', {})
    assert [each.is_void for each in state.reasons] == [True] * 3


def test_karapace_deletes_with_an_empty_value_and_respells_schemas() -> None:
    state = after(
        schema("a", 1, 1, schema='{"type":"array","items":"int"}'),
        schema("b", 1, 1, schema='{"items": "int", "type": "array"}', deleted=True),
        schema("c", 1, 2),
        record("SCHEMA", b"", subject="c", version=1),
        Record(key=b"", value=b""),
    )
    assert (list(state.subjects), state.skipped) == (["a", "b"], 0)


@pytest.mark.parametrize(
    ("other", "is_same"),
    [
        ("package p;\n// c\nenum E {A = 0;}\nmessage M {\n  .p.E e = 1;\n}\nmessage N {}", True),
        ("package p; message M { E e = 2; } message N {} enum E { A = 0; }", False),
        ("package p; message M {} message N { E e = 1; } enum E { A = 0; }", False),
        ("package o.p; message M { E e = 1; } message N {} enum E { A = 0; }", False),
    ],
)
def test_protobuf_in_another_layout(other: str, is_same: bool) -> None:
    one = "package p; message M { E e = 1; } message N {} enum E { A = 0; }"
    assert foreign.is_respelled("PROTOBUF", one, other) == is_same


FOREIGN = st.tuples(
    st.sampled_from(["SCHEMA", "SCHEMA", "CONFIG", "tombstone", "unset"]),
    st.sampled_from("ab"),
    st.integers(1, 2),
    st.sampled_from(["ours", "magic 0", "winner", "loser"]),
)
OURS = st.tuples(st.integers(0, 4), st.sampled_from("ab"), st.integers(1, 2))


@given(st.lists(FOREIGN), st.lists(OURS))
def test_compaction_changes_nothing_whoever_has_written(theirs, ours) -> None:
    state, log, seq = RegistryState(), {}, 0

    def write(*written: Record) -> None:
        for each in written:
            state.apply(each)
            log.pop(each.key, None)
            log[each.key] = each

    write(panda(record("MODE", {"mode": "READWRITE"}), seq))
    for number, (kind, subject, version, spelling) in enumerate(theirs, 1):
        one = schema(subject, version, number)
        if kind in ("CONFIG", "unset"):
            one = record("CONFIG", {"compatibilityGroup": str(number)}, subject=subject)
        if spelling == "ours":
            one = Record(key=_respelled(one), value=one.value)
        elif spelling != "magic 0":
            seq += spelling == "winner" and kind.isupper()
            one = panda(one, seq, node=number)
        write(one if kind.isupper() else Record(key=one.key, value=None))
    before = copy.deepcopy(answers(state))
    write(*repairs.completed(state, repairs.due(state), deletes=False))
    assert (answers(state), repairs.due(state)) == (before, [])
    for kind, subject, version in ours:
        try:
            change = _change(state, kind, subject, version)
        except RegistryRefusal:
            continue
        write(*repairs.completed(state, change.records, deletes=change.deletes))
    assert repairs.due(state) == []
    assert answers(after(*(each for each in log.values() if each.value))) == answers(state)


def _respelled(one: Record) -> bytes:
    key = json.loads(one.key)
    key["magic"] = int(key["keytype"] == "SCHEMA")
    return json.dumps(key, separators=(",", ":")).encode()


def _change(state: RegistryState, kind: int, subject: str, version: int):
    if kind == 0:
        value = SchemaValue(id=-1, schema=f'"new {version}"')
        return changes.register(state, subject, state.next_version(subject), value)
    if kind < 3:
        return changes.delete_version(state, subject, version, kind == 2)
    return changes.delete_subject(state, subject, kind == 4)


def test_a_skipped_record_does_not_inherit_the_id_that_it_claims() -> None:
    log = [schema("a", 1, 1), schema("b", 1, 1, schema='"other"')]
    state = after(*log)
    deletion = changes.delete_version(state, "a", 1, permanent=False)
    log += repairs.completed(state, deletion.records, deletes=True)
    assert Record(key=log[1].key, value=None) in log


def test_ids_that_release_b1acba00_gave_out_keep_their_schemas() -> None:
    """That release has written the file, after records of Redpanda, Confluent and Karapace."""
    topic = json.loads(Path(__file__).with_name("topic_of_b1acba00.json").read_text())
    cluster = started()

    async def check() -> None:
        await mirror(
            cluster, *(Record(key=k.encode(), value=v and v.encode()) for k, v in topic["records"])
        )
        for _ in ("before the repair", "after it"):
            registry = Instance(cluster).registry
            for each in topic["given"]:
                draft = SchemaDraft(each["sent"], each["type"], normalize=each["normalize"])
                for subject in (each["subject"], f"new-{each['id']}"):
                    found = (await registry.register(subject, draft)).schema
                    assert (found.id, found.value.schema) == (each["id"], each["served"]), subject
        assert (await registry.register("next", SchemaDraft('"double"'))).schema.id == 13
        assert "old" not in registry.reader.state.subjects
        assert registry.reader.state.by_id(4, ":.eu:").value.schema == '"float"'

    cluster.run(check())


def test_what_karapace_has_spelled_with_ujson_keeps_its_id() -> None:
    cluster = started()
    sent = {
        "AVRO": {"type": "fixed", "name": "F", "size": 1, "doc": "km/h, Größe"},
        "JSON": {"type": "number", "$id": "http://a.example/1e-07", "minimum": 1e-7},
    }
    stored = {
        "AVRO": r'{"doc":"km\/h, Gr\u00f6\u00dfe","name":"F","size":1,"type":"fixed"}',
        "JSON": r'{"$id":"http:\/\/a.example\/1e-07","minimum":1e-7,"type":"number"}',
    }

    async def check() -> None:
        for number, (kind, text) in enumerate(stored.items(), 1):
            await mirror(cluster, schema(kind, 1, number, schema=text, schemaType=kind))
        registry = Instance(cluster).registry
        for number, (kind, document) in enumerate(sent.items(), 1):
            draft = SchemaDraft(json.dumps(document), kind)
            assert (await registry.look_up(kind, draft)).schema.id == number
            assert (await registry.register(f"other-{kind}", draft)).schema.id == number

    cluster.run(check())


def test_what_karapace_has_sorted_is_found_and_a_review_names_the_rest() -> None:
    cluster = started()
    field = {"name": "a", "type": {"type": "long", "logicalType": "date", "connect.version": 1}}
    sent = {
        "AVRO": {"type": "record", "name": "Größe", "fields": [field]},
        "JSON": {"type": "object", "properties": {"b": {}, "a": {}}},
    }

    async def check() -> None:
        for number, (kind, document) in enumerate(sent.items(), 1):
            text = json.dumps(document, sort_keys=True)
            await mirror(
                cluster, panda(schema(kind, 1, number, schema=text, schemaType=kind), number)
            )
        registry = Instance(cluster).registry
        for number, (kind, document) in enumerate(sent.items(), 1):
            draft = SchemaDraft(json.dumps(document), kind)
            assert (await registry.look_up(kind, draft)).schema.id == number
            assert (await registry.register(f"other-{kind}", draft)).schema.id == number
        await mirror(
            cluster,
            panda(schema("lost", 1, 3), 2, node=1),
            record("ASSOC", {}, subject="x"),
            record("CONFIG", {"defaultRuleSet": {"a": 1}}, subject="rules"),
            schema("unparsed", 1, 9),
        )
        found = review.findings(await review.read(cluster.client(), TOPIC, 10))
        assert [(each.kind, each.subject) for each in found] == [
            ("ignored", "lost"),
            ("skipped", "x"),
            ("limited", "rules"),
            ("limited", "unparsed"),
        ]

    cluster.run(check())


def test_protobuf_in_another_layout_keeps_its_id_in_a_new_subject() -> None:
    cluster = started()
    start, messages = 'syntax = "proto3"; ', ["message M { N n = 1; }", "message N {}"]

    async def check() -> None:
        stored = "\n".join([start, *messages])
        await mirror(cluster, schema("a", 1, 1, schema=stored, schemaType="PROTOBUF"))
        registry = Instance(cluster).registry
        for number, order in enumerate([messages, messages[::-1]], 1):
            draft = SchemaDraft(start + " ".join(order), "PROTOBUF")
            assert (await registry.register(f"new-{number}", draft)).schema.id == number

    cluster.run(check())


def test_a_new_reference_means_the_winner_of_a_race() -> None:
    cluster = started()
    winner, loser = (json.dumps({"type": "fixed", "name": "F", "size": n}) for n in (1, 2))

    async def check() -> None:
        versions = (schema("f", 1, 1, schema=text) for text in (winner, loser))
        await mirror(cluster, *(panda(each, 0, node) for node, each in enumerate(versions)))
        draft = SchemaDraft('["null","F"]', references=(SchemaReference("F", "f", 1),))
        await Instance(cluster).registry.register("user", draft)
        assert (await Instance(cluster).reader.current()).schemas[1].value.schema == winner

    cluster.run(check())


def test_a_change_that_was_once_accepted_stays_and_can_be_registered_again() -> None:
    millis, micros, nanos = (
        json.dumps({"type": "long", "logicalType": f"timestamp-{unit}"})
        for unit in ("millis", "micros", "nanos")
    )
    cluster = started()

    async def check() -> None:
        instance = Instance(cluster)
        await instance.write(
            lambda s: changes.update_config(s, "t", {"compatibilityLevel": "NONE"})
        )
        ids = [await instance.register("t", text) for text in (millis, micros)]
        await instance.write(lambda state: changes.delete_config(state, "t"))
        assert [await instance.register("t", text) for text in (millis, micros)] == ids
        with pytest.raises(RegistryRefusal, match="timestamp-micros in version 2"):
            await instance.register("t", nanos)

    cluster.run(check())
