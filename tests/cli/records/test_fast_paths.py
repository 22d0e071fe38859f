"""Each fast path of `consume` and `produce` gives the obvious slow answer, for any Unicode."""

import base64
import io
import json
import operator
import random
import re
import sys
from decimal import Decimal

import pytest

from cli.records import documents, filters, readable
from cli.records.filters import RecordFilter
from cli.records.json_input import json_records
from cli.records.parsing import TextOptions, text_records
from cli.records.rendering import formatter, json_lines
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import PartitionRecords

SEEDS = [*range(3), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(3, 60))]
AWKWARD = 'aikIK019 \t\n\0\x7f"\\/%{}[]:,.-üÜßéΣσς名🙂\u0130\u0131\u212a\u017f\u2028\ufeff\ufffd'
ORDERS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


@pytest.fixture(params=SEEDS)
def rng(request):
    return random.Random(request.param)


def any_text(rng, most=6):
    def character():
        if rng.random() < 0.9:
            return rng.choice(AWKWARD)
        return chr(rng.choice([rng.randrange(0xD800), rng.randrange(0xE000, sys.maxunicode + 1)]))

    return "".join(character() for _ in range(rng.randint(0, most)))


def any_json(rng, names, depth=2):
    kind = rng.random() if depth else 1
    if kind < 0.55:
        return {name: any_json(rng, names, depth - 1) for name in rng.sample(names, 3)}
    if kind < 0.7:
        return [any_json(rng, names, depth - 1) for _ in range(rng.randint(0, 3))]
    return rng.choice([None, True, 0, 1, -7, 2**70, 0.1, 1.0, 1e300, "1", any_text(rng)])


def written(rng, document):
    """Serialize as any producer might."""
    separators = rng.choice([(",", ":"), (", ", " : ")])
    text = json.dumps(document, ensure_ascii=rng.random() < 0.5, separators=separators)
    if rng.random() < 0.3:  # Even letters may be escaped, and in either case.
        text = re.sub(r"[ikIK](?!nf|nit|ty)", lambda x: f"\\u{ord(x[0]):04X}", text)
    return text.encode()


def any_data(rng, names):
    kind = rng.random()
    if kind < 0.7:
        return written(rng, any_json(rng, names))
    number = rng.choice([1, -7, 100_599]).to_bytes(rng.choice([4, 8]), signed=True)
    cut = written(rng, any_json(rng, names))[:-1]
    return rng.choice([None, number, cut, any_text(rng, 12).encode(), rng.randbytes(5)])


def any_records(rng, names, count=30):
    records = PartitionRecords(rng.choice(["t", "a%b"]), 3)
    for offset in range(count):
        headers = [(any_text(rng), any_data(rng, names)) for _ in range(rng.choice([0, 0, 2]))]
        key, value = any_data(rng, names), any_data(rng, names)
        records.append(Record(offset, rng.randrange(2**41), key, value, tuple(headers)))
    return records


def rows(records):
    return [records.record(row) for row in range(len(records))]


# --- consume --field


def as_integer(data):
    is_one = len(data) in (4, 8) and (data[0] == 0 or data[:2] == b"\xff\xff")
    return int.from_bytes(data, signed=True) if is_one else None


def as_document(data):
    if data is None or as_integer(data) is not None:
        return data and as_integer(data)
    try:
        return json.loads(data.decode(errors="replace"))
    except ValueError:
        return data.decode(errors="replace")


def values_at(node, path, *, dotted):
    if isinstance(node, list):
        if path and re.fullmatch("[0-9]+", path[0]):
            node, path = node[int(path[0]) :][:1], path[1:]
        return [x for item in node for x in values_at(item, path, dotted=dotted)]
    if isinstance(node, dict):
        cuts = range(1, len(path) + 1)[: None if dotted else 1]
        members = [(node[name], path[n:]) for n in cuts if (name := ".".join(path[:n])) in node]
        return [x for member, rest in members for x in values_at(member, rest, dotted=dotted)]
    return [] if path else [node]


def folded(text):
    return "".join(each.lower() for each in text).replace("ς", "σ")


def as_number(text):
    return Decimal(text) if re.fullmatch(r"-?\d+(\.\d+)?(e[+-]?\d+)?", text, re.ASCII) else None


def compares(value, sign, wanted):
    text = value if isinstance(value, str) else json.dumps(value)
    if sign == "~":
        return folded(wanted) in folded(text)
    if sign in ("=", "!=") and type(value) not in (int, float):
        return text == wanted
    order = ORDERS.get(sign, operator.eq)
    if as_number(wanted) is None:
        return isinstance(value, str) and order(value, wanted)
    return as_number(text) is not None and order(as_number(text), as_number(wanted))


def meets(data, path, sign, wanted):
    document = as_document(data)
    values = values_at(document, path, dotted=False) or values_at(document, path, dotted=True)
    return bool(values) and any(compares(x, sign, wanted) for x in values) != (sign == "!=")


def any_name(rng):
    """Return a name that a condition can spell."""
    while True:
        name = any_text(rng, 4)
        if all(name.split(".")) and name == name.strip() and not set(name) & set("=!<>~"):
            return name


@pytest.mark.parametrize("marks_max", [documents.MARKS_MAX, 12])
def test_conditions(rng, monkeypatch, marks_max):
    monkeypatch.setattr(documents, "MARKS_MAX", marks_max)
    matches = 0
    for _ in range(30):
        names = ["a", "0", "a.a", any_name(rng), any_name(rng)]
        records = any_records(rng, names)
        for _ in range(10):
            side = rng.choice(["key", "value"])
            path = ".".join([side, *rng.choices(names, k=rng.randint(0, 2))])
            sign = rng.choice(["=", "!=", "~", *ORDERS])
            wanted = rng.choice(["1", "0.1", "-7", "1e300", "true", "null", any_text(rng, 2)])
            own = RecordFilter(fields=[f"{path}{sign}'{wanted}'"])
            found, too_large = own.select(records)
            judged = [each for each in rows(records) if each.offset not in too_large]
            steps = path.split(".")[1:]
            slow = [x.offset for x in judged if meets(getattr(x, side), steps, sign, wanted)]
            assert found.offsets == slow == [x.offset for x in judged if own.wants(x)], path
            assert all(len(getattr(records.record(x), side)) > marks_max for x in too_large)
            matches += len(slow)
    assert matches > 200


# --- consume --contains


def forms_of(data):
    """Return the stored text, and what people read in it."""
    if data is None:
        return []
    text = data.decode(errors="replace")
    forms = [text] if as_integer(data) is None else [text, str(as_integer(data))]
    if data.lstrip().startswith((b"{", b"[", b'"')):
        forms += [readable.without_needless_escapes(text), readable.unescaped(text)]
    return [each.encode(errors="replace").decode() for each in forms]


def has_text(form, text):
    def tight(spaced):
        return re.sub(r"\s*([{}\[\]:,])\s*", r"\1", spaced).strip()

    if folded(text) in folded(form):
        return True
    is_json = form.lstrip(" \t\n\r\v\f").startswith(("{", "[", '"'))
    return (
        is_json and bool(set(text) & set("{}[]:,")) and tight(folded(text)) in tight(folded(form))
    )


def all_forms(record):
    forms = forms_of(record.key) + forms_of(record.value)
    for name, value in record.headers:
        forms.append(f"{name}={(value or b'').decode(errors='replace')}")
        if as_integer(value or b"") is not None:
            forms.append(f"{name}={as_integer(value)}")
    return forms


def test_texts(rng):
    matches = 0
    for _ in range(15):
        records = any_records(rng, [any_text(rng) + str(n) for n in range(4)], 15)
        forms = list(map(all_forms, rows(records)))
        for _ in range(25):
            form = rng.choice([each for own in forms for each in own if each])
            start = rng.randrange(len(form))
            text = rng.choice([str, str.upper, str.lower])(form[start : start + rng.randint(1, 5)])
            slow = [n for n, own in enumerate(forms) if any(has_text(x, text) for x in own)]
            assert RecordFilter(text).select(records)[0].offsets == slow, text
            matches += len(slow)
    assert matches > 300


def test_only_two_other_characters_have_ascii_in_lower_case():
    others = map(chr, range(0x80, sys.maxunicode + 1))
    found = [each.encode() for each in others if min(each.lower()) < "\x80"]
    assert tuple(found) == filters._LOWERED_TO_ASCII


# --- consume --format, and --output json


def test_templates(rng):
    for _ in range(100):
        records = any_records(rng, ["a", "b", "ü"], rng.choice([0, 1, 4]))
        letters = ["%t", "%p", "%o", "%T", "%k", "%s", "%K", "%S", "%h", "%%", r"\n"]
        literal = any_text(rng).replace("%", "").replace("\\", "")
        tokens = rng.choice([["%s", r"\n"], rng.choices([*letters, literal], k=5)])
        slow = b""
        for offset, time_ms, key, value, headers in rows(records):
            fields = [records.topic, 3, offset, time_ms, key or b"", value or b""]
            fields += [len(key or b""), len(value or b"")]
            fields += [b",".join(x.encode() + b"=" + (y or b"") for x, y in headers), "%", "\n"]
            for token in tokens:
                field = dict(zip(letters, fields, strict=True)).get(token, token)
                slow += field if isinstance(field, bytes) else str(field).encode()
        assert formatter("".join(tokens)).render(records) == slow


def as_json(data):
    try:
        return None if data is None else data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


@pytest.mark.parametrize("terminal", [False, True])
def test_lines_of_json(rng, terminal):
    for _ in range(60):
        records = any_records(rng, ["a", "b", "ü"], rng.choice([1, 4]))
        decoded = [rng.choice([None, (any_json(rng, "abü"), {"id": 7})]) for _ in rows(records)]
        nothing = [None] * len(records)
        by_field = {"key": nothing, "value": rng.choice([decoded, nothing])}
        slow = []
        for record, own in zip(rows(records), by_field["value"], strict=True):
            line = {"topic": records.topic, "partition": 3, "offset": record.offset}
            line |= {"timestamp_ms": record.timestamp, "key": as_json(record.key)}
            line["headers"] = [[name, as_json(value)] for name, value in record.headers]
            line["value"] = as_json(record.value)
            slow.append(line | {"value": own[0], "value_schema": own[1]} if own else line)
        printer = json_lines(terminal=terminal, decode=lambda _, name, own=by_field: own[name])
        assert list(map(json.loads, printer.render(records).split(b"\n")[:-1])) == slow


# --- produce


def test_lines_of_text(rng):
    for _ in range(100):
        separator, null = [(any_text(rng, 1).strip() or "§").encode() for _ in range(2)]
        lines = [("x" + any_text(rng, 9)).replace("\n", "").replace("\0", "") for _ in range(5)]
        lines = [each.replace("\r", "").encode() for each in lines] + [null + separator + null]
        slow = []
        for line in lines:
            parts = line.split(separator, 1) if separator in line else [None, line]
            slow.append(tuple(None if each == null else each for each in parts))
        source = io.BytesIO(rng.choice([b"\n", b"\r\n"]).join(lines))
        found = text_records(source, TextOptions(separator, null=null))
        assert [each[:2] for each in found] == slow


def any_field(rng):
    """Return the JSON of a key or value, and the bytes that it stands for."""
    data, text = rng.randbytes(3), any_text(rng, 12)
    document = written(rng, [any_json(rng, ["hex", "a", text]), rng.choice([0, float("nan")])])
    other = written(rng, {"hex": "00", text + "x": 1})
    return rng.choice(
        [
            (written(rng, text), text.encode()),
            (written(rng, {"hex": data.hex()}), data),
            (written(rng, {"base64": base64.b64encode(data).decode()}), data),
            (b"null", None),
            (document, document),
            (other, other),
        ]
    )


def test_input_of_json(rng):
    for _ in range(300):
        fields = {name: any_field(rng) for name in rng.sample(["key", "value"], rng.randint(0, 2))}
        headers = [
            (any_text(rng).replace("\0", ""), any_text(rng)) for _ in range(rng.randrange(3))
        ]
        fields["headers"] = written(rng, headers), [(x, y.encode()) for x, y in headers] or None
        fields["partition"] = b"2", 2
        members = [written(rng, name) + b": " + text for name, (text, _) in fields.items()]
        rng.shuffle(members)
        (found,) = json_records(io.BytesIO(b"{%b}" % b" ,".join(members)))
        key, value, *rest = [fields.get(x, (b"", None))[1] for x in ("key", "value", "headers")]
        assert found == (key, value, *rest, 0, 2)
