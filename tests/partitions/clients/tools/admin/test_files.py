"""Offsets as CSV and reassignments as JSON, as Kafka's tools and spreadsheets write them."""

import csv
import io
import json
import random
import re

import pytest

from cli.commands.group.files import read_csv, to_csv
from metadata.input.files import InvalidFile
from partitions.clients.tools.admin.reassignments.files import read_plan, to_document
from partitions.clients.tools.errors import Failed
from tests.kits.metadata.saving import WAYS, saved

EXPORTED = '"x y",t,1,2\ng,t,0,0\n"=a,""b""",t,1,2\n\n'
"""By kafka-consumer-groups 4.4."""
GENERATED = (
    '{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["any"]}]}'
)
"""By kafka-reassign-partitions 4.4."""


def offsets(text: str) -> object:
    return read_csv(io.BytesIO(text.encode()))


def test_kafka_s_files_saved_in_every_way() -> None:
    for way in WAYS:
        assert read_csv(io.BytesIO(saved(EXPORTED, *way))) == {
            "x y": {("t", 1): 2},
            "g": {("t", 0): 0},
            '=a,"b"': {("t", 1): 2},
        }
        plan = read_plan(io.BytesIO(saved(GENERATED + "\n", *way)))
        assert to_document(plan) == json.loads(GENERATED)


@pytest.mark.parametrize(
    "text",
    [
        "t,0,42",
        "sep=;\nt;0;42;;\n;;\n",
        "Offsets of May\n\nOffset\tTopic\tPartition\tNote\n42.0\tt\t0\n",
        '"t", "0", 42\nt,0,42\n',
    ],
)
def test_offsets_from_a_spreadsheet(text: str) -> None:
    assert offsets(text) == {None: {("t", 0): 42}}


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "no offsets"),
        ("t,0,1\nt,1,1.23457E+11", "line 2: the offset '1.23457E"),
        ('t,0,"1,234"', "line 1: the offset"),
        ("t;0;1.000", "line 1: the offset"),
        ("t,0,1\nt,1,1,234", "line 2: 3 columns are expected"),
        ("t,0,1\nt,0,2", "line 2: an earlier row"),
        ("t,0,1\ntopic,partition,offset\nt,1,1", "line 2: the partition"),
        ("t,0,-1", "the offset"),
        (",t,0,1", "empty"),
    ],
)
def test_wrong_offsets_are_named(text: str, said: str) -> None:
    with pytest.raises(InvalidFile, match=said):
        offsets(text)


def test_names_read_back_the_same_and_are_no_formulas() -> None:
    rng = random.Random(1)
    for _ in range(1000):
        group = "".join(rng.choices("=+-@'\",;\t\n aé", k=rng.randint(1, 5)))
        places = {(rng.choice(["-t", "t"]), rng.randrange(9)): rng.randrange(2**63)}
        text = to_csv(group, places)
        assert offsets(text) == {group: places}
        cells = next(csv.reader(io.StringIO(text)))
        assert not any(re.match(r"\s*[=+@-]|\t", cell) for cell in cells)
    with pytest.raises(Failed, match="control characters"):
        to_csv("a\rb", {})


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('"version":1', '"version":2', "version 1"),
        ("partitions", "topics", "no partitions"),
        ("[1]", "[1,1]", "a broker twice"),
        ("[1]", "[]", "replicas is not"),
        ("[1]", "[1,2]", "log_dirs"),
        (":0", ":true", "partition is not"),
        ("}]", '},{"topic":"t","partition":0,"replicas":[2]}]', "entry 2 .* twice"),
    ],
)
def test_wrong_reassignments_are_named(old: str, new: str, said: str) -> None:
    with pytest.raises(InvalidFile, match=said):
        read_plan(io.BytesIO(GENERATED.replace(old, new).encode()))
