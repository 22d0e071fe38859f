"""A query is right, or says why it cannot be."""

import json
import math
import re
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from quorate import UnreadableRecord

from partitions.clients.registry import formats
from partitions.clients.tools.tables.formats.avro import COLUMNS_FROM
from tests.kits.clients.tables import avro, framed, publish, record, seeds

USUAL = {
    "n": lambda random: random.randrange(9),
    "s": lambda random: random.choice(["a", "b", "01", "7"]),
    "e": lambda random: None,
}
ODD = [None, 2.5, 7, "a", True, math.nan, 2**53 + 1, 10**40, [1], {"k": 1}]
CAUSES = "No function matches", "Conversion Error", "several types", "no type of SQL"


def messy(random):
    """A record whose fields are mostly as usual, also within `o`."""

    def fields():
        found = {name: draw(random) for name, draw in USUAL.items() if random.random() < 0.9}
        if random.random() < 0.06:
            found[random.choice([*USUAL, "rare", "N"])] = random.choice(ODD)
        return found

    return None if random.random() < 0.03 else fields() | {"o": fields()}


def is_number(value):
    return type(value) in (int, float)


def in_python(form, values):
    """The answer for one field's values that are not null. None if the question is senseless."""
    if form == "count({})":
        return len(values)
    if form == "count(*) filter ({} = 'a')":
        return values.count("a")
    if form == "count(*) filter ({} like '0%')":
        return sum(isinstance(each, str) and each.startswith("0") for each in values)
    if not values or not all(map(is_number, values)):
        return None
    return (
        math.nan if any(map(math.isnan, values)) else {"sum({})": sum, "max({})": max}[form](values)
    )


@seeds(30)
def test_on_messy_json_an_answer_is_that_of_python_or_comes_with_its_cause(topics, seeds):
    forms = ["count({})", "count(*) filter ({} = 'a')", "count(*) filter ({} like '0%')"]
    equal = explained = 0
    for seed in seeds:
        random = Random(seed)
        records = [messy(random) for _ in range(60)]
        topics.put([each or random.choice([None, b""]) for each in records])
        topics.batch, sample = random.choice([7, 100]), f"--sample={random.choice([4, 20, 0])}"
        assert topics.sql("select count(*) from t", sample)[0] == [[60]], seed
        for _ in range(4):
            name, is_nested = random.choice([*USUAL, "rare"]), random.random() < 0.5
            holders = [each["o"] if is_nested else each for each in records if each]
            values = [each[name] for each in holders if each.get(name) is not None]
            form = random.choice([*forms, *["sum({})", "max({})"] * (name != "s")])
            expected = in_python(form, values)
            if expected is None:
                continue
            result = topics.run(
                f"select {form.format('o.' * is_nested + name)} x from t", sample, "-ojson"
            )
            found = float(json.loads(result.out)[0]["x"]) if result.code == 0 else None
            if found is not None and repr(found) == repr(float(expected)):
                equal += 1
                continue
            explained += 1
            has_duplicate = name == "n" and any("N" in each for each in holders)
            is_text = values and all(isinstance(each, str) for each in values)
            is_known = any(name in each for each in holders)
            if has_duplicate and "differ only in case" in result.err:
                continue
            if not is_known and not has_duplicate:
                assert result.code == 2 and name in result.err, (seed, result)
            elif result.code == 0:
                assert "several types" in result.err and name in result.err, (seed, result)
            else:
                assert not is_text and (form != forms[0] or "no type of SQL" in result.err), (
                    seed,
                    result,
                )
                assert any(each in result.err for each in CAUSES), (seed, result)
    assert equal > explained > 0


def test_mixed_values_are_json_with_a_warning_for_the_query_that_uses_them(topics):
    topics.put([{"zip": "0150", "p": {"x": 1, "y": 1}}, {"zip": 5003, "p": {"x": [1], "y": 2}}])
    with pytest.warns(UserWarning, match="several types make JSON of zip, p.x in t"):
        assert topics.table().schema.field("zip").type == pa.json_()
    found, told = topics.sql("select zip, typeof(zip), p from t")
    assert found == [["0150", "JSON", {"x": 1, "y": 1}], [5003, "JSON", {"x": [1], "y": 2}]]
    assert "zip, p.x in t" in told
    assert topics.sql("select count(*) from t where (zip->>'$') = '0150'")[0] == [[1]]
    assert topics.sql("select sum(p.y) from t") == ([[3]], "")
    assert "zip in t" in topics.refusal("select sum(zip) from t")


@pytest.mark.parametrize("is_avro", [False, True])
def test_names_that_differ_in_case_stay_apart(topics, is_avro):
    row = {"a": 1, "A": 2, "a_1": 3, "s": {"k": 4, "K": 5}}
    schema = record("R", a="int", A="int", a_1="int", s=record("S", k="int", K="int"))
    publish(topics.registry, [schema])
    topics.put([framed(1, avro(schema, row)) if is_avro else row])
    found, told = topics.sql("select a, A_2, a_1, s.k, s.K, s from t")
    assert found == [[1, 2, 3, 4, 5, row["s"]]]
    assert "a, A of t" in told and "a, A_2" in told and "k, K of s" in told
    assert topics.sql("select a_1 from t") == ([[3]], "")


def test_a_spelling_outside_of_the_sample_is_not_taken_for_another(topics):
    topics.put([{"userId": 1}, {"userID": 2}, {"userId": 1}])
    assert "userId, userID_1" in topics.sql("select userID from t", "--sample=2")[1]


def test_names_that_differ_in_case_between_batches_stay_apart(topics):
    topics.put([{"s": {"k": 1, "x": "a"}}, {"s": {"K": 2, "x": "b"}}])
    topics.batch = 1
    assert topics.sql("select s from t")[0] == [[{"k": 1, "x": "a"}], [{"K": 2, "x": "b"}]]
    assert topics.sql("select count(*) from t where s.x like 'a%'") == ([[1]], "")


@pytest.mark.parametrize("count", [1, COLUMNS_FROM])
def test_wide_decimals_compare_as_numbers_or_not_at_all(topics, count):
    wide = {"type": "bytes", "logicalType": "decimal", "precision": 76, "scale": 38}
    publish(topics.registry, [record("R", p=wide, n="int")])

    def put(*numbers):
        data = [avro("bytes", (each * 10**37).to_bytes(32)) + b"\2" for each in numbers]
        topics.put([framed(1, each) for each in data] * count)

    put(95, 100, 1002)
    assert topics.sql("select min(p), max(p) from t") == ([[Decimal("9.5"), Decimal("100.2")]], "")
    put(95, 10**37 + 1)
    assert topics.sql("select p from t order by n limit 2")[0][1] == [Decimal(f"{10**36}.1")]
    assert topics.sql("select min(p::double) from t")[0] == [[Decimal("9.5")]]
    for query in (
        "select max(p) from t",
        "select p q from t order by q",
        "select p from t order by 1",
        "from t order by all",
        "select max(q) from (select p q from t)",
        "summarize t",
    ):
        assert "numbers of p in t" in topics.refusal(query), query


@pytest.mark.parametrize(
    "query, expected",
    [
        ("select count(*) from t", [[2]]),
        ("select sum(N) from t", [[3]]),
        ("select t.o.x from t order by all", [[1], [2]]),
        ("select u.s.upper() from t u where n = 1", [["A"]]),
        ("select count(*) from t a join t b using (n)", [[2]]),
        ("select _offset_ from t where _offset = 0", [["own"]]),
        ("with w as (select n from t) select max(n) from w", [[2]]),
        ("select count(*) from t a natural join t b", None),
        ("select max(#1) from t", None),
        ("select count(t) from t", None),
        ("select max(a) from t x(a)", None),
        ("select columns('n') from t", None),
    ],
)
def test_a_query_decodes_only_what_it_names_if_that_is_certain(topics, query, expected):
    first = {"n": 1, "s": "a", "o": {"x": 1, "bad": 1}, "bad": 1, "_offset": "own"}
    topics.put([first, {"n": 2, "o": {"x": 2, "bad": "!"}, "bad": "!"}], [b"k", b"\xff"])
    options = "--schema=t=bad int, o struct(bad int)", "--key-format=text"
    if expected:
        assert topics.sql(query, *options) == (expected, "")
    else:
        assert "offset 1" in topics.refusal(query, *options)


def test_a_name_that_only_duckdb_knows_is_found(topics):
    topics.put([{"": 1}])
    assert topics.sql("select v0 from t")[0] == [[1]]


def test_the_columns_of_errors_depend_on_all_fields(topics):
    topics.put([{"n": 1, "bad": "!"}])
    options = "--schema=t=bad int", "--errors=keep"
    assert topics.sql("select count(n) from t", *options)[0] == [[1]]
    assert topics.sql("select count(n), count(_raw_value) from t", *options)[0] == [[0, 1]]


@pytest.mark.parametrize("count", [1, COLUMNS_FROM])
def test_avro_passes_over_unused_fields_but_not_over_damage(topics, count):
    items = {"type": "map", "values": ["null", {"type": "array", "items": "double"}]}
    publish(topics.registry, [record("R", s="string", m=items, n="int")])
    value = framed(1, b"\2\xff" + avro(items, {"a": [1.0, 2.0], "b": None}) + b"\2")
    topics.put([value] * count)
    assert topics.sql("select sum(n), count(*) from t")[0] == [[count, count]]
    assert "no value in the sample of t can be read" in topics.refusal("select s from t")
    topics.put([value] * count + [value[:-1]])
    assert f"offset {count}" in topics.refusal("select count(*) from t")


def test_protobuf_passes_over_unused_fields(topics):
    source = """syntax = "proto3"; import "google/type/timeofday.proto";
        message M { google.type.TimeOfDay at = 1; int32 n = 2; }"""
    publish(topics.registry, [source], schemaType="PROTOBUF")
    topics.put([framed(1, b"\0\x0a\2\x08\x63\x10\5"), framed(1, b"\0")])
    assert topics.sql("select sum(n) from t")[0] == [[5]]
    assert topics.sql("select count(*) from t")[0] == [[2]]
    assert "offset 0" in topics.refusal('select "at" from t')


@pytest.mark.parametrize(
    "query, expected",
    [
        ("select sum(price) from t", Decimal("11.5")),
        ("select count(*) from t where coupon like 'X%'", 1),
        ("select count(*) from t where e.s like 'a%'", 1),
        ("select max(rare) from t", 1),
        ("select max(o.rare) from t", 2),
        ("select count(distinct o) from t", 2),
        ("select count(*) from (from t) where rare = 1", 1),
        ("select count(_key) from t", 3),
    ],
)
def test_a_sample_that_is_too_small_is_followed_by_all_records(topics, query, expected):
    usual = {"price": 1, "coupon": None, "e": {}, "o": {"x": 1}}
    rare = {"price": 9.5, "coupon": "X", "rare": 1, "e": {"s": "a"}, "o": {"x": 1, "rare": 2}}
    topics.put([usual, rare, usual], [b"a", b"\xff", b"b"])
    found, told = topics.sql(query, "--sample=2")
    assert found == [[expected]] and told.count("--sample 0") == 1


def test_after_the_first_printed_row_it_fails_with_the_cure(topics):
    topics.put([b'{"n":1}'] * 300_000 + [{"n": 0.5}, {"n": 1}])
    topics.batch = 20_000
    result = topics.run("select n from t", "--sample=2", "-ocsv")
    assert result.code == 1 and result.out.count("n") == 1 and "with --sample 0" in result.err


def test_a_file_is_written_again(topics, tmp_path):
    topics.put([{"n": 1}, {"n": 0.5}, {"n": 1}])
    assert topics.run("select n from t", "--sample=2", f"--file={tmp_path}/x.csv").code == 0
    assert (tmp_path / "x.csv").read_text().split() == ["n", "1.0", "0.5", "1.0"]


def test_a_mistake_is_named_and_damage_does_not_read_everything_again(topics):
    topics.put([{"city": "Oslo"}, b'{"city": "Os', {"city": "Oslo"}])
    assert "sum(VARCHAR)" in topics.refusal("select sum(city) from t", "--sample=2")
    told = topics.refusal("select count(*) from t", "--sample=2")
    assert "offset 1" in told and "--sample" not in told
    assert '"city"' in topics.refusal("select citty from t")


def test_nan_and_empty_values_are_read(topics):
    topics.put(
        [{"v": math.nan, "s": "a", "j": [math.nan, "a"]}, b"", b"\r", {"v": -math.inf}, {"v": 1}]
    )
    expected = [["NaN"], [None], [None], ["-Infinity"], [1]]
    assert topics.sql("select v from t") == (expected, "")
    assert topics.sql("select s, j from t limit 1")[0] == [["a", ["NaN", "a"]]]


@pytest.mark.parametrize(
    "odd", [b'{"a\\u0000":1}', json.dumps(dict.fromkeys(range(3000))).encode()]
)
def test_odd_names_in_one_record_hide_no_column(topics, odd):
    topics.put([{"n": 1}, odd])
    assert topics.sql("select sum(n) from t")[0] == [[1]]


def test_one_record_with_a_schema_leaves_text_readable(topics):
    publish(topics.registry, [record("R", n="int")])
    topics.put([b"one", b"two", framed(1, b"\2")])
    assert topics.sql("select count(_value) from t")[0] == [[3]]


NINE, ZERO = "2026-01-01T09:30:00.123456789Z", "0001-01-01T00:00:00Z"


@pytest.fixture(params=["JSON", "PROTOBUF"])
def put_times(request, topics):
    source = {
        "JSON": json.dumps({"properties": {"x": {"type": "string", "format": "date-time"}}}),
        "PROTOBUF": 'syntax = "proto3"; import "google/protobuf/timestamp.proto"; '
        "message M { google.protobuf.Timestamp x = 1; }",
    }[request.param]
    publish(topics.registry, [source], schemaType=request.param)
    schema = formats.parse(request.param, source, {})
    return lambda *times: topics.put(
        [framed(1, schema.encode(json.dumps({"x": each}).encode())) for each in times]
    )


def test_times_keep_all_digits_that_a_type_can_hold(topics, put_times):
    put_times(NINE)
    assert topics.sql("select x from t") == ([["2026-01-01 09:30:00.123456789+00"]], "")
    assert "would lose data" in topics.refusal("select x from t", "--schema=t=x timestamptz")
    put_times(ZERO, "2026-01-01T09:30:00.1234560Z")
    expected = [["0001-01-01 00:00:00+00"], ["2026-01-01 09:30:00.123456+00"]]
    assert topics.sql("select x from t") == (expected, "")
    put_times(NINE, ZERO, NINE)
    for topics.batch, sample in ((1, 0), (9, 0), (9, 2)):
        found, told = topics.sql("select x from t limit 2", f"--sample={sample}")
        assert found == expected[::-1] and told.count("x of t are cut to microseconds") == 1
    with pytest.warns(UserWarning, match="cut to microseconds"):
        assert len(topics.table().read_all()) == 3
    with pytest.raises(UnreadableRecord, match=r"offset 0 .*would lose data"):
        topics.table(schema={"x": pa.timestamp("us", "UTC")}).read_all()


def test_duckdb_cuts_no_duration_silently(topics):
    source = """syntax = "proto3"; import "google/protobuf/duration.proto";
        message M { google.protobuf.Duration d = 1; }"""
    publish(topics.registry, [source], schemaType="PROTOBUF")
    topics.put([framed(1, b"\0\x0a\3\x10\xe9\x07")])
    found, told = topics.sql("select epoch_us(d) from t")
    assert found == [[1]] and "cut to microseconds" in told
    assert topics.table().read_all()["d"][0].value == 1001


@pytest.mark.parametrize("is_avro", [False, True])
def test_a_number_is_a_timestamp_only_with_a_sure_unit(topics, is_avro):
    publish(topics.registry, [record("R", x="long")])

    def put(number):
        topics.put([framed(1, avro("long", number)) if is_avro else {"x": number}])

    query, day = "select x::date from t", [["2026-01-01"]]
    for digits, kind in ((0, "timestamp_s"), (3, "timestamp_ms"), (9, "timestamp_ns")):
        put(1767225600 * 10**digits)
        assert kind in topics.refusal(query, "--schema=t=x timestamptz")
        assert topics.sql(query, f"--schema=t=x {kind}")[0] == day
    put(1767225600 * 10**6)
    assert topics.sql(query, "--schema=t=x timestamp")[0] == day
    put(10**6)
    table = topics.table(schema={"x": pa.timestamp("us", "UTC")}).read_all()
    assert table["x"].to_pylist() == [datetime.fromtimestamp(1, UTC)]


def test_connects_decimals_and_times_have_the_scale_of_their_own_schema(topics):
    def version(scale):
        connect = "org.apache.kafka.connect.data."
        price = {"title": f"{connect}Decimal", "connect.parameters": {"scale": scale}}
        paid = {"type": "integer", "title": f"{connect}Timestamp"}
        return {"type": "object", "properties": {"price": {"type": "number", **price}, "x": paid}}

    publish(topics.registry, [version("2"), version("3")], schemaType="JSON")
    values = [(1, b'"1234"'), (2, b'"AcI="'), (2, b"4.5")]
    topics.put([framed(n, b'{"price":%b,"x":1000}' % price) for n, price in values])
    expected = [[Decimal(each), 1] for each in ("-26588.24", "0.45", "4.5")]
    for given in ([], ["--schema=t=price decimal(12,4), x timestamptz"]):
        assert topics.sql("select price, epoch(x) from t", *given)[0] == expected


@pytest.mark.parametrize(
    "schema", [record("R", s="string"), record("R", a="int", b="int", c="int")]
)
def test_keys_that_are_longs_are_bytes(topics, schema):
    publish(topics.registry, [schema])
    keys = [(20_000_000 + number).to_bytes(8) for number in range(3)]
    topics.put([framed(1, b"\4ab")] * 3, keys)
    assert topics.table().read_all()["_key"].to_pylist() == keys


def test_a_cause_that_fails_every_record_is_named(topics):
    topics.put([framed(17, b"\2")] * 3)
    for query in ("select city from t", "describe t", "select count(*) from t"):
        assert "no schema 17" in topics.refusal(query)
    assert "no schema 17" in topics.refusal("select city from t", "--errors=keep")
    assert topics.sql("select count(_error) from t", "--errors=keep")[0] == [[3]]
    with pytest.warns(UserWarning, match="no schema 17"):
        topics.table()
    topics.put([framed(17, b"\2"), {"n": 1}])
    assert "no schema 17" in topics.refusal("select city from t")


def test_a_dotted_name_reads_no_other_topic_silently(topics):
    topics.put([{"n": 1}])
    topics.put([], name="temp.t")
    assert "double quotes" in topics.refusal("from temp.t")
    assert "double quotes" in topics.sql("select n from main.t")[1]


def test_protobufs_value_is_a_mixed_column(topics):
    source = """syntax = "proto3"; import "google/protobuf/struct.proto";
        message M { google.protobuf.Value v = 1; repeated google.protobuf.Value l = 2;
        map<string, google.protobuf.Value> m = 3; int32 n = 4; }"""
    publish(topics.registry, [source], schemaType="PROTOBUF")
    schema = formats.parse("PROTOBUF", source, {})
    values = [{"v": "1", "l": ["a", True], "m": {"k": "b"}}, {"v": True}]
    topics.put([framed(1, schema.encode(json.dumps(each).encode())) for each in values])
    found, told = topics.sql("select v, l, m['k'] from t")
    assert found == [["1", ["a", True], "b"], [True, [], None]] and "JSON of v, l, m in t" in told
    assert topics.sql("select sum(n) from t") == ([[0]], "")


@pytest.mark.parametrize(
    "name, values, expected",
    [
        ("my f", ["a", 1], ["a", "1"]),
        ("order", [{'b."c': "a"}, {'b."c': 1}], ["a", "1"]),
        ("l", [["a", 1]], [["a", "1"]]),
        ("l", [[{"my f": ["a", 1]}]], [[["a", "1"]]]),
        ("my f", [10**40], [Decimal("1e40")]),
        ("l", [[{"my f": 10**40, "s": "a"}]], [[{"my f": Decimal("1e40")}]]),
    ],
)
def test_the_expression_that_a_message_suggests_works(topics, name, values, expected):
    topics.put([{name: each} for each in values])
    told = topics.run(f'select count("{name}") from t').err
    [expression] = re.findall(r"(?:there; |such as )(.*?)(?: gives it without|\.?$)", told)
    assert topics.sql(f"select {expression} from t")[0] == [[each] for each in expected]


@pytest.mark.parametrize("name", ["_error", "t._RAW_value"])
def test_a_column_of_errors_names_its_option(topics, name):
    topics.put([{"n": 1}] * 3)
    assert "--errors keep" in topics.refusal(f"select {name} from t", "--sample=2")
    assert "--errors keep" not in topics.refusal(f"select {name}, m from t", "--errors=keep")
    assert "--errors keep" not in topics.refusal("select m from t")


def test_a_number_beyond_a_double_is_infinite_as_in_python(topics):
    topics.put([b'{"v":1e400}', b'{"v":-1e400}', {"v": 1.5}])
    for query in ("select v from t", "select columns('^v$') from t"):
        assert topics.sql(query) == ([["Infinity"], ["-Infinity"], [Decimal("1.5")]], "")


def test_the_manuals_query_reads_decimals_in_connects_envelope(topics):
    manual = (Path(__file__).parents[5] / "docs/reference/tables.md").read_text()
    [query] = re.findall(r"`(select [^`]*from_base64[^`]*)`", manual)
    texts = ["AcI=", "/z4=", "AIAAAAAAAAAA", None]
    topics.put([{"schema": {}, "payload": {"price": each}} for each in texts], name="payments")
    expected = [[Decimal("4.5")], [Decimal("-1.94")], [Decimal(2**63) / 100], [None]]
    assert topics.sql(query)[0] == expected


@pytest.mark.parametrize("table", ["query_table('t')", "query('from t')"])
def test_a_topic_that_only_a_string_names_is_refused_with_the_cure(topics, table):
    topics.put([{"n": 1}])
    assert "topic t exists, but the query has to name it" in topics.refusal(f"from {table}")
    assert topics.sql('select n from "t"')[0] == [[1]]
