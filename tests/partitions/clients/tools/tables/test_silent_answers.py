"""Neither JSON, nor the sample, nor a range changes an answer without a word."""

import json
import re
import warnings
from datetime import datetime
from random import Random

import duckdb
import pyarrow as pa
import pytest
import quorate

from partitions.clients.registry import formats
from partitions.clients.tools import errors
from partitions.clients.tools.tables import usage
from partitions.clients.tools.tables.formats.arrow_types import FIELDS_MAX
from tests.kits.clients.tables import avro, framed, publish, record, seeds

NODE = {"properties": {"s": {"type": "string"}, "o": {"$ref": "#"}}}
PROTO = 'syntax = "proto3"; import "google/protobuf/struct.proto"; message M {{ {} o = 1; {} }}'
SCHEMAS = {
    "recursive Avro": ("AVRO", json.dumps(record("R", s="string", o=["null", "R"]))),
    "recursive JSON Schema": ("JSON", json.dumps(NODE)),
    "recursive Protobuf": ("PROTOBUF", PROTO.format("M", "string s = 2;")),
    "Struct": ("PROTOBUF", PROTO.format("google.protobuf.Struct", "string s = 2;")),
}
ODD_OBJECTS = {
    "struct": {},
    "wide": dict.fromkeys(map(str, range(FIELDS_MAX)), 1),
    "alike": {"k": 1, "K": 2},
    "mixed": {"s": 1},
}


def put_objects(topics, random, kind):
    """Fill the topic with records that have a text in `o.s`, and return these texts."""
    texts = [random.choice(["a1", "a2", "b"]) for _ in range(11)] + ["a1"]
    if kind in SCHEMAS:
        form, source = SCHEMAS[kind]
        publish(topics.registry, [source], schemaType=form)
        if form == "AVRO":
            rows = [{"s": "", "o": {"s": each, "o": None}} for each in texts]
            data = [avro(json.loads(source), each) for each in rows]
        else:
            encode = formats.parse(form, source, {}).encode
            data = [encode(json.dumps({"o": {"s": each}}).encode()) for each in texts]
        topics.put([framed(1, each) for each in data])
    else:
        rows = [{"o": {"s": each}} for each in texts]
        rows.insert(random.randrange(len(rows)), {"o": ODD_OBJECTS[kind]})
        topics.put(rows)
    return texts


@seeds(2)
@pytest.mark.parametrize("kind", [*SCHEMAS, *ODD_OBJECTS])
def test_an_answer_from_json_is_right_or_has_a_warning_whose_cure_works(topics, kind, seeds):
    shapes = [
        "select count(*) from t where {} like 'a%'",
        "select count(*) from (from t) where {}::varchar like 'a%'",
        "select count(*) from t join (select _offset from t) using (_offset) where {} like 'a%'",
        "select count(*) from range(99) where range in (select _offset from t where {} like 'a%')",
    ]
    for seed in seeds:
        random = Random(seed)
        expected = [[sum(each.startswith("a") for each in put_objects(topics, random, kind))]]
        for shape in random.sample(shapes, 2):
            found, told = topics.sql(shape.format("o.s"), f"--sample={random.choice([0, 4])}")
            assert found == expected or re.search(r"JSON of o(\.s)? in t", told), (seed, shape)
            assert ("JSON" in told) >= (kind in SCHEMAS) and ("JSON" in told) <= (kind != "struct")
        if cure := re.search("there; (.*) gives it", topics.sql(shapes[0].format("o.s"))[1]):
            assert topics.sql(shapes[0].format(cure[1]))[0] == expected, seed


@pytest.mark.parametrize("kind", [*SCHEMAS, *ODD_OBJECTS])
def test_python_is_warned_of_json(topics, kind):
    put_objects(topics, Random(0), kind)
    with warnings.catch_warnings(record=True) as told:
        warnings.simplefilter("always")
        o = topics.table().read_all()["o"].type
    structs = {
        "struct": pa.struct({"s": pa.string()}),
        "mixed": pa.struct({"s": pa.large_string()}),
    }
    assert o == structs.get(kind, pa.json_())
    named = [re.search(r"JSON of (\S+) in t", str(each.message))[1] for each in told]
    assert named == {"struct": [], "mixed": ["o.s"]}.get(kind, ["o"])


@pytest.mark.parametrize("batch", [1, 9])
def test_polars_and_pandas_save_nested_json_as_text(topics, tmp_path, batch):
    import pandas
    import polars

    rows = [{"j": x, "o": {"e": {}, "j": x, "l": [{"j": x}]}, "l": [x]} for x in (1, "a")]
    topics.put([*rows, None, b"{"], [b'{"j":1}', b'{"j":"a"}', None, None])
    topics.batch = batch
    with pytest.warns(UserWarning, match="make JSON of"):
        table = topics.table(key_format="json", errors="keep")
    assert table.schema.field("j").type == pa.json_()
    polars.DataFrame(table).write_parquet(tmp_path / "polars")
    table.to_pandas().to_parquet(tmp_path / "pandas")
    for name in ("polars", "pandas"):
        found = polars.read_parquet(tmp_path / name, columns=["o", "l", "_key"]).row(1)
        assert found == ({"e": "{}", "j": '"a"', "l": [{"j": '"a"'}]}, ['"a"'], {"j": '"a"'})
        assert len(pandas.read_parquet(tmp_path / name)) == 4
    assert topics.sql("select typeof(o.j) from t limit 1", "--errors=keep")[0] == [["JSON"]]


def test_nested_json_beside_nulls_is_a_valid_array(topics):
    topics.put([{"l": [{"e": {}, "n": None}] * 3}])
    with pytest.warns(UserWarning, match="JSON of l.e"):
        table = topics.table().read_all()
    table.validate(full=True)
    assert table["l"].to_pylist() == [[{"e": "{}", "n": None}] * 3]


RARE_QUERIES = {
    "select c from u where c in (select c from t)": "used",
    "select c from u where c not in (select c from t where c is not null)": "unused",
    "select c from u where exists (select 1 from t where c = u.c)": "used",
    "select c from u x where exists (select 1 from t x where x.c = 'c1')": "all if c1",
    "with w as (from t) select c from u where c in (select c from w)": "used",
    "select c from u where o.c in (select o.c from t)": "used",
    "select distinct c from u join t using (c)": "used",
    "select distinct b.c from u a, t b where a.c = b.c": "used",
    "select distinct c as c from t where c is not null": "used",
    "select distinct items[1].c from t where items[1].c is not null": "used",
    "select distinct e.c from t where e.c is not null": "used",
    "select distinct user from t where user is not null": "used",
    "select 'c1' as c from t where c = 'c1' limit 1": "c1 if c1",
}


@seeds(3)
@pytest.mark.parametrize("query", RARE_QUERIES)
def test_a_rare_field_is_found_by_a_query_of_any_shape(topics, tmp_path, query, seeds):
    codes = ["c1", "c2", "c3"]
    for seed in seeds:
        random = Random(f"{seed} {query}")
        used, c = sorted(random.sample(codes, random.randint(1, 2))), random.choice("cC")
        rows = [{"n": 1, "o": {"n": 1}, "items": [{"n": 1}], "e": {}} for _ in range(20)]
        for position, x in zip(random.sample(range(2, 18), 2), used, strict=False):
            rows[position] |= {c: x, "user": x, "o": {"c": x}, "items": [{"c": x}], "e": {"c": x}}
        topics.put(rows)
        topics.put([{c: each, "o": {"c": each}} for each in codes], name="u")
        topics.batch = random.choice([3, 100])
        expected = {
            "used": used,
            "unused": sorted({*codes} - {*used}),
            "all if c1": codes * ("c1" in used),
            "c1 if c1": ["c1"] * ("c1" in used),
        }[RARE_QUERIES[query]]
        words = ["--sample=4", f"--errors={random.choice(['fail', 'keep'])}", "-ocsv"]
        file = random.choice([None, tmp_path / "x.csv"])
        result = topics.run(query, *words, *([f"--file={file}"] if file else []))
        assert result.code == 0, (seed, result)
        assert sorted((file.read_text() if file else result.out).split()[1:]) == expected, seed


@pytest.mark.parametrize(
    "query",
    [
        "select n m, count(*) c from t group by m order by c",
        "select sum(n + m) from t join u using (k)",
        "select count(*) from t where k in (select m from u)",
        "select a.n, b.m from t a join u b on a.k = b.k limit 1",
        "select n, o from t limit 1",
        "describe t",
    ],
)
def test_a_query_that_the_sample_cannot_mislead_runs_once(topics, query):
    topics.put(
        [{"k": n, "n": 1, "o": {"x": None}, **({"z": 1} if n == 5 else {})} for n in range(9)]
    )
    topics.put([{"k": n, "m": 1} for n in range(9)], name="u")
    assert topics.sql(query, "--sample=2")[1] == ""


def test_a_filter_that_the_sampled_types_answer_is_checked(topics):
    topics.put([{"n": 1, "s": None}, {"n": 1.5, "s": "a"}, {"n": 1, "s": None}])
    assert topics.sql("select count(*) from t where n % 1 <> 0", "--sample=2")[0] == [[1]]
    with pytest.warns(UserWarning, match="no value in s, .*sample=0"):
        topics.table(sample=2)


def test_in_python_a_rare_field_fails_a_subquery_with_the_cure(topics):
    topics.put([{"n": 1}, {"c": 1}, {"n": 1}])
    with duckdb.connect() as database, pytest.raises(duckdb.Error, match="sample=0"):
        database.register("t", topics.table(sample=2))
        database.sql("from (values (1), (2)) u(c) where c in (select c from t)").fetchall()


def test_an_unknown_syntax_tree_means_all_columns(topics, monkeypatch):
    monkeypatch.setattr(usage._Tree, "usage", lambda tree: tree._root["renamed"])
    topics.put([{"n": 1}, {"n": 2, "c": 5}, {"n": 3}])
    assert topics.sql("select sum(n), sum(c) from t", "--sample=2")[0] == [[6, 5]]


def with_default(kind, default):
    return [{"name": "x", "type": kind, "default": default}]


def enum(*symbols):
    return {"type": "enum", "name": "E", "symbols": symbols, "default": symbols[0]}


@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize(
    "versions, is_told",
    [
        ([[], with_default("int", 1)], True),
        ([[], with_default(record("P", y="int"), {"y": 1})], True),
        ([[], with_default("int", 1), with_default("int", 2)], True),
        ([[], with_default("int", 1), []], True),
        ([with_default(enum("A", "B"), "A"), with_default(enum("B"), "B")], True),
        ([[], with_default("int", 1), with_default("int", 1)], False),
        ([[], with_default(["null", "int"], None)], False),
    ],
)
def test_a_default_is_the_same_in_a_range_or_is_named(topics, versions, is_told, is_nested):
    schemas = [{"type": "record", "name": "R", "fields": each} for each in versions]
    publish(topics.registry, [record("O", o=x) for x in schemas] if is_nested else schemas)
    topics.put([framed(n, b"\0" * len(each)) for n, each in enumerate(versions, 1)])
    name, end = "o.x" if is_nested else "x", len(versions) - 1
    whole, told = topics.sql(f"select {name} from t")
    assert told == ""
    part, told = topics.sql(f"select {name} from t", f"--end-offset={end}")
    assert (whole[0] != part[0]) == (f"default of {name}" in told) == is_told
    assert topics.sql("select count(*) from t", f"--end-offset={end}") == ([[end]], "")
    if is_told:
        with pytest.warns(UserWarning, match=f"default of {name}"):
            topics.table(end_offset=end)


def test_a_time_without_a_zone_gets_none(topics):
    schema = {"properties": {"x": {"type": "string", "format": "date-time"}}}
    publish(topics.registry, [schema], schemaType="JSON")
    plain, zoned = (framed(1, b'{"x":"2026-01-31T09:30:00%b"}' % each) for each in (b"", b"Z"))
    topics.put([plain] * 3)
    refusal = topics.refusal("from t", "--schema=t=x timestamptz")
    assert "without a zone. Give it the type timestamp with --schema" in refusal
    found = topics.sql("select x from t", "--schema=t=x timestamp")[0]
    assert topics.sql("select x from t") == (found, "")
    assert found == [["2026-01-31 09:30:00"]] * 3
    table = topics.table(schema={"x": pa.timestamp("us")})
    assert table.read_all()["x"][0].as_py() == datetime(2026, 1, 31, 9, 30)
    topics.put([plain, zoned])
    assert "several types make JSON of x" in topics.sql("select x from t")[1]
    assert "type timestamptz" in topics.refusal("from t", "--schema=t=x timestamp")
    assert len(topics.sql("select x from t", "--schema=t=x text")[0]) == 2
    kept = "--schema=t=x timestamptz", "--errors=keep"
    assert topics.sql("select count(date_trunc('day', x)), count(_error) from t", *kept)[0] == [
        [1, 1]
    ]


def test_the_errors_can_be_caught_by_their_public_names(topics):
    topics.put([{"n": 1}, {"n": 0.5}, {"n": 1}])
    with pytest.raises(quorate.SampleTooSmall):
        topics.table(sample=2).read_all()
    with pytest.raises(quorate.Invalid):
        topics.table(since="soon")
    assert (quorate.Failed, quorate.NotFound) == (errors.Failed, errors.NotFound)
