"""A filter finds what people read in a record, and its shortcut never hides a match."""

import json

import pytest

from cli.records import documents
from cli.records.filters import InvalidPattern, RecordFilter
from cli.records.readable import without_needless_escapes
from partitions.protocol.records import Record, build_batch, with_visibility
from partitions.protocol.records.unpacking import unpacked

ORDER = {
    "name": "Müller 🙂",
    "status": "PAID",
    "total": 10.5,
    "id": "9007199254740993",
    "note": 'a "b"\nc',
    "paid": True,
    "left": None,
    "items": [{"sku": "a"}, {"sku": "b"}],
    "day": "2026-03-01",
}
PLAIN = Record(
    key=(100599).to_bytes(8),
    value=json.dumps(ORDER, separators=(",", ":")).encode(),
    headers=(("attempt", (7).to_bytes(4)),),
)
FRAMED = PLAIN._replace(value=b"\0\0\0\0\7 packed")
HAY = Record(key=b"k", value=b"hay")


def decode(record: Record, field: str):
    return (ORDER,) if field == "value" and record.value == FRAMED.value else None


def stored(*records: Record):
    batch = build_batch(records, base_timestamp=0)
    (found,) = unpacked("t", 0, list(with_visibility(batch, ())))
    return found


def finds(wanted: RecordFilter, *records: Record) -> bool:
    return bool(wanted.select(stored(*records))[0])


@pytest.mark.parametrize("record", [PLAIN, FRAMED], ids=["json", "schema"])
def test_texts_are_found_as_they_are_shown(record: Record) -> None:
    shown = ["MÜLLER", "ü", "🙂", '"status": "PAID"', '"status":"PAID"', '{ "sku": "b" }', "10.5"]
    for text in [*shown, 'a "b"', r"a \"b\"", "100599", "attempt=7"]:
        assert finds(RecordFilter(text, decode=decode), HAY, record), text
    for text in ("Möller", '"status": "OPEN"', "100598", "M üller"):
        assert not finds(RecordFilter(text, decode=decode), record), text
    assert finds(RecordFilter(value="M.ller", regex=True, decode=decode), record)
    assert not finds(RecordFilter(key="PAID", decode=decode), record)


@pytest.mark.parametrize("record", [PLAIN, FRAMED], ids=["json", "schema"])
def test_conditions(record: Record) -> None:
    true = ["status=PAID", 'status == "PAID"', "value.total=10.50", "total>9", "total<=10.5"]
    true += ["id>9007199254740992", "paid=true", "left=null", "items.sku=b", "items.0.sku=a"]
    true += ["name~müll", "status!=OPEN", "day>=2026-02", "key=100599", "key>5"]
    false = ["status=paid", "total>11", "status>5", "items.1.sku=a", "items.sku!=a", "paid=1"]
    false += ["missing!=1", "items=a", "total.a=1", "key.id=1"]
    true += ["items.sku!=c", "key!=1", "key<100599.5"]
    false += ["total!=10.5", "items!=a", "items.missing!=a", "key=x"]
    for text in (*true, *false):
        assert finds(RecordFilter(fields=[text], decode=decode), record) == (text in true), text
        assert finds(RecordFilter(fields=[text]), PLAIN) == (text in true), text
    assert not finds(RecordFilter(fields=["total>9", "paid=false"], decode=decode), record)


def test_no_value_is_too_odd_for_a_condition() -> None:
    for value in (None, b"", b"[" * 100_000, b"9" * 5000, b'{"a":NaN}', b'{"a":1e999}', b"\xff{"):
        assert not RecordFilter(fields=["a>1"]).wants(Record(value=value))


@pytest.mark.parametrize("text", ["status", "=1", "a..b=1", "a" * 1000 + "=1"])
def test_a_wrong_condition_gets_a_sentence(text: str) -> None:
    with pytest.raises(InvalidPattern, match=r"not a condition|at most"):
        RecordFilter(fields=[text])


@pytest.mark.parametrize("side", ["key", "value"])
@pytest.mark.parametrize("schema_id", [1, 65_536, 100_001, 2**31 - 1])
def test_any_schema_id_is_noticed_behind_plain_records(schema_id: int, side: str) -> None:
    framed = b"\0" + schema_id.to_bytes(4) + b"packed"

    def decoded(record: Record, field: str):
        return (ORDER,) if getattr(record, field) == framed else None

    plain = [Record(value=b"h" * size) for size in (1, 100, 20_000)]
    assert finds(RecordFilter("PAID", decode=decoded), *plain, HAY._replace(**{side: framed}), HAY)


@pytest.mark.parametrize("number", [70_000, -300])
def test_any_number_is_noticed_behind_plain_records(number: int) -> None:
    data = number.to_bytes(4, signed=True)
    for record in (HAY._replace(key=data), HAY._replace(headers=(("n", data),))):
        assert finds(RecordFilter(str(number)), HAY, record)


def test_only_records_with_the_word_are_looked_at() -> None:
    hits = [HAY._replace(value=b"NEEDLE needle"), HAY._replace(key=b"a needle")]
    hits += [HAY._replace(value=rb'"\u006eeedle"'), HAY._replace(headers=(("needle", None),))]
    records = stored(*[each for hit in hits for each in (hit, HAY, Record())])
    assert RecordFilter("needle").candidates(records) == [0, 3, 6, 9]
    assert RecordFilter("needle").select(records)[0].offsets == [0, 3, 6, 9]


@pytest.mark.parametrize(
    ("value", "holds"),
    [
        (b'{"b": [{"a": 0}], "a": 0.2}', True),
        (b'{"a": 0.1}', False),
        (b'{"b": NaN, "a": 1, "c": "\xff"}', True),
        (b'{"a": 1, "b": }', False),
        (b'{"a": Infinity}', False),
    ],
)
def test_a_condition_parses_only_its_member_but_all_must_be_json(value, holds) -> None:
    assert finds(RecordFilter(fields=["a>0.1"]), Record(value=value)) is holds


@pytest.mark.parametrize("name", ["größe", "log.level", 'a"b', "a\\b", "名", "a\tb", "🙂.x"])
@pytest.mark.parametrize("escapes", [False, True])
def test_a_field_may_have_any_name(name: str, escapes: bool) -> None:
    record = Record(value=json.dumps({"log": {}, name: 1}, ensure_ascii=escapes).encode())
    assert finds(RecordFilter(fields=[f"{name}=1"]), record)
    assert not finds(RecordFilter(fields=[f"{name}=2"]), record)


def test_a_large_record_is_judged_like_a_small_one() -> None:
    many = [0] * (documents.MARKS_MAX + 1)
    for rest in ("x" * 3_000_000, many):
        record = Record(value=json.dumps({"rest": rest, "name": "Müller"}).encode())
        assert finds(RecordFilter(fields=["name=Müller"]), record)
        assert finds(RecordFilter("müller"), record)


MANY = b"[%b0]" % (b"0," * 20)


@pytest.mark.parametrize(
    ("wanted", "value", "verdict"),
    [
        ({"fields": ["a=0"]}, b'{"a": %b}' % MANY, None),
        ({"fields": ["ä=0"]}, b'{"b": %b}' % MANY, None),
        ({"fields": ["a=0"]}, b'{"b": %b, "c": NaN}' % MANY, None),
        ({"fields": ["value=0"]}, MANY, None),
        ({"fields": ["a=0"]}, b"[" * 10**6 + b"]" * 10**6, None),
        ({"fields": ["a=0"]}, b'{"b": %b, "a": [0]}' % MANY, True),
        ({"fields": ["a=0"]}, b"[INFO] %b" % MANY, False),
        ({"fields": ["value~info"]}, b"[INFO] %b" % MANY, True),
        ({"fields": ["value=0", "key=other"]}, MANY, False),
        ({"anywhere": "0, 0"}, MANY, None),
        ({"anywhere": "ü"}, b'"%b"' % (rb"\u00fc" * 20), None),
        ({"anywhere": "key:"}, b'["key", %b]' % MANY, True),
    ],
    ids=lambda each: str(each)[:30],
)
def test_a_record_is_too_large_only_if_nothing_else_decides(monkeypatch, wanted, value, verdict):
    monkeypatch.setattr(documents, "MARKS_MAX", 10)
    found, too_large = RecordFilter(**wanted).select(stored(Record(key=b"key:", value=value)))
    assert (bool(found), too_large) == (verdict is True, [0] if verdict is None else [])


def test_json_keeps_its_meaning_without_needless_escapes() -> None:
    text = json.dumps(["ü🙂/", "\\u00fc", '"\n\u202e\ud800']).replace("/", r"\/")
    shown = without_needless_escapes(text)
    assert shown == r"""["ü🙂/", "\\u00fc", "\"\n\u202e\ud800"]"""
    assert json.loads(shown) == json.loads(text)
