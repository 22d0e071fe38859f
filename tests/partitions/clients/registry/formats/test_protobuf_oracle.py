"""Protobuf's verdicts agree with what Google's library reads.

A reader has a field or a symbol for a value if it has its name, or else its number.
"""

import base64
from dataclasses import dataclass, replace
from itertools import product
from random import Random

import pytest
from google.protobuf import message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import DecodeError

from partitions.clients.registry import formats
from partitions.clients.registry.formats import comparison
from partitions.clients.registry.formats.protobuf_rules import ProtobufRules
from tests.kits.clients.schema_formats import parsed
from tests.partitions.clients.registry.formats.oracle import (
    SEEDS,
    Disagreement,
    Trial,
    require_agreement,
)

VALUES = {
    **{name: [2**31 - 1, -(2**31)] for name in ("int32", "sint32", "sfixed32")},
    **{name: [2**63 - 1, -(2**63)] for name in ("int64", "sint64", "sfixed64")},
    **{name: [1, 2**32 - 1] for name in ("uint32", "fixed32")},
    **{name: [1, 2**64 - 1] for name in ("uint64", "fixed64")},
    "bool": [True, False],
    "float": [0.5, 2.0],
    "double": [0.1, 2.0],
    "string": ["größe", "b"],
    "bytes": [b"a", b"\xff"],
    "A": [{"n": 1}, {"n": 2}],
    "B": [{"n": 1}, {"n": 2}],
}
TYPES = [*VALUES, "E"]
LABELS = {"proto2": ["optional", "required"], "proto3": ["", "optional"]}
REFUSED = {
    "a single number gets another label": lambda trial: (
        "FIELD_NUMERIC_LABEL_CHANGED" in trial.kinds
        and any(
            theirs.number == ours.number and theirs.label not in (ours.label, "repeated")
            for theirs, ours in product(trial.old.fields, trial.new.fields)
        )
    ),
    "an enum becomes unsigned, although it may have negative numbers one day": lambda trial: any(
        theirs.type == "E" and ours.type.startswith("uint")
        for theirs, ours in product(trial.old.fields, trial.new.fields)
    ),
    "a required field or a member of a oneof is dropped": lambda trial: (
        trial.kinds & {"REQUIRED_FIELD_REMOVED", "ONEOF_FIELD_REMOVED"}
    ),
    "a field gets another message with the same fields": lambda trial: (
        "FIELD_NAMED_TYPE_CHANGED" in trial.kinds
    ),
    "an enum is renumbered that no field keeps, but another file may use": lambda trial: (
        "VALUE_NUMBER_CHANGED" in trial.kinds
        and not any(
            theirs.type == ours.type == "E" and theirs.number == ours.number
            for theirs, ours in product(trial.old.fields, trial.new.fields)
        )
    ),
}


@dataclass(frozen=True)
class Field:
    label: str  # `oneof` stands for a member of the message's oneof.
    type: str
    name: str
    number: int

    def __repr__(self):
        return f"{self.label.replace('oneof', '')} {self.type} {self.name} = {self.number};"


@dataclass(frozen=True)
class Message:
    fields: tuple[Field, ...]
    symbols: tuple[str, ...] = ("NEW", "PAID", "SENT")

    def __repr__(self):
        members = " ".join(str(one) for one in self.fields if one.label == "oneof")
        others = " ".join(str(one) for one in self.fields if one.label != "oneof")
        symbols = " ".join(f"{name} = {number};" for number, name in enumerate(self.symbols))
        return f"{others} {members and f'oneof o {{ {members} }}'} enum E {{ {symbols} }}"


def random_pair(random, labels):
    def field(name, number):
        kind = random.choice([random.choice(TYPES), "E", "A", "string"])
        return Field(random.choice(labels), kind, name, number)

    first, second = field("a", 1), field("b", 2)
    fields = random.choice(
        [
            (first, second),
            (first, second, field("c", 3)),
            (first,),
            (first, replace(second, name="c")),
            (first, replace(second, number=3)),
            (first, replace(second, name="c"), replace(second, number=3)),
            (replace(first, name="b"), replace(second, name="a")),
            (first, replace(second, label=random.choice(labels))),
            (replace(first, label="oneof"), replace(second, label="oneof")),
        ]
    )
    symbols = Message(()).symbols
    if random.random() < 0.3:
        symbols = random.choice(
            [
                (*symbols, "LOST"),
                ("NEW", "HELD", *symbols[1:]),
                symbols[:2],
                ("NEW", "SENT"),
                ("NEW", "DUE", "SENT"),
            ]
        )
    return Message((first, second)), Message(fields, symbols)


def records(message):
    """Return records with each value of each field: beside all others, and beside only the
    required ones."""
    each = {}
    for one in message.fields:
        values = VALUES.get(one.type) or [1, 2, 0]
        each[one] = [values * 2] if one.label == "repeated" else values
    found = []
    for one, values in each.items():
        required = {other: each[other][0] for other in each if other.label == "required"}
        usual = {other: each[other][0] for other in each if {other.label, one.label} != {"oneof"}}
        found += [rest | {one: value} for rest in (required, usual) for value in values]
    return [*found, required]


def is_kept(old, new, theirs, written, message, is_closed):
    alike = [one for one in new.fields if one.name == theirs.name]
    alike += [one for one in new.fields if one.number == theirs.number]
    if not alike:
        return True
    ours = alike[0]
    read = getattr(message, ours.name)
    written = written if theirs.label == "repeated" else [written]
    if theirs.label == "" and written == [0] and ours.label != "":
        return True  # Zero is not written, and so cannot be told from no value.
    numbers = {name: number for number, name in enumerate(new.symbols)}
    if ours.type == theirs.type == "E":
        written = [numbers.get(old.symbols[number], number) for number in written]
    is_enum = is_closed and ours.type == "E" and theirs.type in ("E", "int32")
    if is_enum and not set(written) <= set(numbers.values()):
        return ours.number == theirs.number  # The reader has no symbol for it.
    if ours.label != "repeated":
        read = [read] if ours.label == "" or message.HasField(ours.name) else []
    read = [{"n": one.n} if ours.type in ("A", "B") else one for one in read]
    if ours.type == "string" and not all(isinstance(one, str) for one in read):
        return False  # In proto2, Python gives bytes for invalid text, and Java replaces them.
    return list(map(utf8, written)) == list(map(utf8, read))


def utf8(value):
    return value.encode() if isinstance(value, str) else value


def compiled(syntax, messages):
    """Compile all messages as one file, so that protoc runs once."""
    text = f'syntax = "{syntax}";'
    text += "".join(f"message {name} {{ optional int32 n = 1; }}" for name in "AB")
    text += "".join(f"message M{index} {{ {one} }}" for index, one in enumerate(messages))
    schema = parsed("PROTOBUF", text)
    file = FileDescriptorProto.FromString(base64.b64decode(schema.formatted("serialized")))
    return schema, message_factory.GetMessages([file])


def changed(old, writer, new, reader, is_closed):
    for record in records(old):
        data = writer(**{one.name: value for one, value in record.items()}).SerializeToString()
        try:
            message = reader.FromString(data)
        except DecodeError:
            yield record
            continue
        kept = (is_kept(old, new, *item, message, is_closed) for item in record.items())
        if not (message.IsInitialized() and all(kept)):
            yield record


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("syntax", LABELS)
def test_a_pair_is_refused_if_and_only_if_a_value_changes(syntax, seed, monkeypatch):
    monkeypatch.setattr(comparison, "REASONS_MAX", None)
    random, labels = Random(seed), [*LABELS[syntax], "repeated", "oneof"]
    singles = [Message((Field("optional", kind, "a", 1),)) for kind in TYPES]
    pairs = list(product(singles, repeat=2))
    for kind in ("int32", "string", "A", "E"):
        pairs += product([Message((Field(one, kind, "a", 1),)) for one in labels], repeat=2)
    pairs += [random_pair(random, labels) for _ in range(500)]
    (before, writers), (after, readers) = (
        compiled(syntax, side) for side in zip(*pairs, strict=True)
    )
    kinds = {f"M{index}": set() for index in range(len(pairs))}
    for one in formats.check("BACKWARD", after, [(1, before)]):
        kinds[one.field.split()[2].partition(".")[0]].add(one.kind)
    trials = (
        Trial(
            old,
            new,
            kinds[name],
            list(changed(old, writers[name], new, readers[name], syntax == "proto2")),
        )
        for name, (old, new) in zip(kinds, pairs, strict=True)
    )
    require_agreement(trials, refused=REFUSED, accepted={})


@pytest.mark.parametrize("rule", ["_renumbered", "_misread", "_label_changed"])
def test_a_mutant_without_a_rule_is_caught(rule, monkeypatch):
    monkeypatch.setattr(ProtobufRules, rule, lambda *_: [])
    with pytest.raises(Disagreement, match="kinds=set"):
        test_a_pair_is_refused_if_and_only_if_a_value_changes("proto3", 0, monkeypatch)
