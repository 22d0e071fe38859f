"""What `quorate produce` makes of lines, and what `quorate consume` makes of records."""

import io
import json
import tracemalloc
from contextlib import nullcontext
from typing import Any

import pytest

from cli.commands.produce import reader
from cli.exits import ExitCode
from cli.records.json_input import json_records
from cli.records.parsing import Outgoing, TextOptions, text_records
from cli.records.rendering import formatter, json_lines
from metadata.input.files import InvalidFile
from tests.cli.records.kit import single
from tests.kits.cli.mock_cluster import MockCluster
from tests.kits.cli.runner import Runner
from tests.kits.metadata.saving import WAYS, saved


def text(data: bytes, **how: Any) -> list[Outgoing]:
    return [Outgoing(*each) for each in text_records(io.BytesIO(data), TextOptions(**how))]


def test_lines_of_text() -> None:
    assert text(b"a\r\nb:c\n\nd") == [Outgoing(None, v) for v in (b"a", b"b:c", b"", b"d")]
    assert text(b"k:v:w\nx\n", separator=b":") == [Outgoing(b"k", b"v:w"), Outgoing(None, b"x")]
    encoded = text(b"6b:dmFsdWU=\n", separator=b":", key_encoding="hex", value_encoding="base64")
    assert encoded == [Outgoing(b"k", b"value")]
    assert text(b"k:NIL\nNIL:v\n", separator=b":", null=b"NIL") == [
        Outgoing(b"k", None),
        Outgoing(None, b"v"),
    ]


@pytest.mark.parametrize("encoding", ["hex", "base64"])
def test_a_line_that_is_not_encoded_is_named(encoding: str) -> None:
    with pytest.raises(InvalidFile, match="line 2: not a"):
        text(b"abcd\n!!\n", value_encoding=encoding)


def test_lines_of_json() -> None:
    lines = [
        {"key": "k", "value": {"hex": "00ff"}, "headers": [["a", "1"], ["a", None]]},
        {"value": {"base64": "/w=="}, "headers": {"h": "v"}, "partition": 2, "timestamp_ms": 5},
        {"key": "dead", "value": None, "topic": "old", "offset": 7},
    ]
    data = "\n".join(map(json.dumps, lines)).encode() + b"\n\n"
    assert list(json_records(io.BytesIO(data))) == [
        Outgoing(b"k", b"\x00\xff", [("a", b"1"), ("a", None)]),
        Outgoing(None, b"\xff", [("h", b"v")], 5, 2),
        Outgoing(b"dead", None),
    ]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("[1]", "an object|a JSON object"),
        ('{"', "line 1"),
        ('[\n {"value": "x"}\n]', "line 1: each record needs a line of its own"),
        (r'{"headers": [["a\u0000b", "x"]]}', "NUL"),
        ('{"valeu": "x"}', "'valeu' is not known"),
        ('{"value": "a", "payload": "b"}', "only one"),
        ('{"value": "caf\udce9"}', "not UTF-8"),
        (r'{"headers": [["\ud800", "x"]]}', "surrogate"),
        ('{"payload": "", "headers": ["\udcff", "x"]}', "header's name"),
        ('{"timestamp_ms": "01/02/2026"}', "2026-01-02 .* or 2026-02-01"),
        ('{"key": {"hex": "zz"}}', "line 1"),
        ('{"headers": [["a"]]}', "headers"),
        ('{"partition": -1}', "partition"),
        ('{"partition": "1"}', "without quotes"),
        ('{"timestamp_ms": 1800000000000.0}', "decimal point"),
        ('{"timestamp_ms": true}', "timestamp_ms"),
        ("[" * 100_000, "line 1"),
    ],
)
def test_a_line_of_json_that_is_no_record_is_named(line: str, said: str) -> None:
    with pytest.raises(InvalidFile, match=said):
        list(json_records(io.BytesIO(line.encode(errors="surrogateescape"))))


def test_other_json_is_sent_as_it_was_written() -> None:
    for value in ('{"total": 9.50, "a":"}"}', "[1e400]", "0.10", "true", '{"text":"x"}', "{}"):
        line = f' {{ "key":42 , "value" :\t{value} }}'
        assert list(json_records(io.BytesIO(line.encode()))) == [Outgoing(b"42", value.encode())]


def test_what_only_pythons_parser_accepts_is_sent_too() -> None:
    line = rb'{"key": "\udbff\udfff", "value": [NaN, -Infinity, "\ud800"], "partition": 1}'
    value = rb'[NaN, -Infinity, "\ud800"]'
    for padding in (b"", b" " * 2**20):
        records = list(json_records(io.BytesIO(line + padding)))
        assert records == [Outgoing("\U0010ffff".encode(), value, partition=1)]


def test_the_limit_on_nesting_ignores_brackets_in_strings() -> None:
    def line(levels: int) -> io.BytesIO:
        text = rb'"\\", "\"[[{"'
        return io.BytesIO(b'{"value":%b}' % (b"[" * levels + text + b"]" * levels))

    assert len(list(json_records(line(99)))) == 1
    with pytest.raises(InvalidFile, match="nested too deep"):
        list(json_records(line(100)))


@pytest.mark.parametrize(
    ("form", "said"),
    [
        (b'{"value":[%b]}', None),
        (b"[%b]", "a JSON object is expected"),
        (b'{"value":[%b', "not JSON"),
        (b'{"value":[NaN,%b],"typo":1}', "'typo' is not known"),
    ],
)
def test_a_long_line_takes_a_small_multiple_of_its_size(form: bytes, said: str | None) -> None:
    line = form % b",".join([b"{}"] * 400_000)
    tracemalloc.start()
    try:
        with pytest.raises(InvalidFile, match=said) if said else nullcontext():
            list(json_records(io.BytesIO(line)))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 10 * len(line)


def test_lines_of_kcat() -> None:
    line = (
        b'{"topic":"t","partition":1,"offset":0,"tstype":"create","ts":1798247195339,"broker":1,'
        b'"headers":["a","1","b",null,"a","2"],"key":"k","payload":"v\xff\\u0000\xc3\xa9\\""}\n'
    )
    headers = [("a", b"1"), ("b", None), ("a", b"2")]
    assert list(json_records(io.BytesIO(line))) == [
        Outgoing(b"k", b'v\xff\0\xc3\xa9"', headers, 1798247195339, 1)
    ]


def test_records_saved_in_every_way() -> None:
    records = [Outgoing("é".encode(), b"1"), Outgoing(b"b", b"2")]
    for way in WAYS:
        assert text(saved("é:1\nb:2\n", *way), separator=b":") == records
        data = saved('{"key":"é","value":1}\n{"key":"b","value":"2"}\n', *way)
        assert list(json_records(io.BytesIO(data))) == records


def test_binary_lines_stay_as_they_are() -> None:
    values = [b"\xff\xfe\0\0\xd8", b"a\rb", bytes(range(11, 256))]
    assert [each.value for each in text(b"\n".join(values))] == values


def test_what_is_consumed_as_json_can_be_produced_again() -> None:
    record = single(b"\xff", b"v", [("h", b"1"), ("n", None)], timestamp=1_700_000_000_000)
    for encoding in ("text", "hex", "base64"):
        line = json_lines(encoding, encoding).render(record)
        assert list(json_records(io.BytesIO(line))) == [
            Outgoing(b"\xff", b"v", [("h", b"1"), ("n", None)], 1_700_000_000_000, 3)
        ]


def test_templates_with_headers_sizes_and_encodings() -> None:
    record = single(b"\x00k", b"v\xff", [("a", b"1"), ("b", None)])
    assert formatter(r"%h|%K|%S|%k", "hex", "base64").render(record) == b"a=1,b=|2|2|006b"
    assert formatter("%s", "hex", "base64").render(record) == b"dv8="
    assert formatter("%k%h").render(single(None, None)) == b""


def test_a_topic_is_copied_with_all_that_its_records_have(
    quorate: Runner, mock: MockCluster
) -> None:
    mock.create("source")
    at = ("-b", mock.bootstrap)
    line = b'{"key":"k","value":{"hex":"ff"},"headers":[["a","1"]],"partition":2,"timestamp_ms":77}'
    sent = quorate("produce", "source", *at, "--input", "json", "-H", "all=yes", stdin=line)
    assert sent.code == 0, sent.err
    shown = quorate("consume", "source", *at, "-e", "-o", "json").out
    found = json.loads(shown)
    assert (found["partition"], found["timestamp_ms"], found["key"]) == (2, 77, "k")
    assert found["headers"] == [["all", "yes"], ["a", "1"]]
    mock.create("target")
    assert quorate("produce", "target", *at, "--input", "json", stdin=shown.encode()).code == 0
    copied = json.loads(quorate("consume", "target", *at, "-e", "-o", "json").out)
    assert copied == {**found, "topic": "target"}


def test_what_came_before_a_bad_line_is_sent_and_counted(
    quorate: Runner, mock: MockCluster
) -> None:
    mock.create("partial")
    result = quorate(
        *("produce", "partial", "-b", mock.bootstrap, "--input", "json", "-o", "json"),
        stdin=b'{"value":"a"}\nnonsense\n{"value":"b"}\n',
    )
    assert result.code == ExitCode.USAGE
    assert "line 2" in result.err
    assert json.loads(result.out)["acknowledged"] == 1
    assert quorate("consume", "partial", "-b", mock.bootstrap, "-e").out == "a\n"


def test_a_record_that_is_too_large_stops_the_rest(quorate: Runner, mock: MockCluster) -> None:
    mock.create("large")
    lines = b"a\n" + b"x" * 2_000_000 + b"\nb\n"
    result = quorate("produce", "large", "-b", mock.bootstrap, "-o", "json", stdin=lines)
    assert (result.code, json.loads(result.out)["acknowledged"]) == (ExitCode.FAILED, 1)
    assert "stopped at record 2" in result.err
    assert "size too large" in result.err
    assert json.loads(result.out)["failed"] == 1


def test_options_that_contradict_each_other(quorate: Runner, mock: MockCluster) -> None:
    at = ("-b", mock.bootstrap)
    assert quorate("produce", "t", *at, "--input", "json", "-K", ":").code == ExitCode.USAGE
    assert quorate("consume", "t", *at, "--group", "g", "-p", "1").code == ExitCode.USAGE
    assert quorate("consume", "t", *at, "--group", "g", "--offset", "7").code == ExitCode.USAGE
    for options in (
        ("--group", "g", "--last", "1"),
        ("--from-beginning", "--since", "1h"),
        ("--since", "1h", "--until", "2h"),
        ("--lateness", "1h"),
    ):
        assert quorate("consume", "t", *at, *options).code == ExitCode.USAGE


@pytest.mark.parametrize("field", ["timestamp_ms", "ts"])
def test_produce_warns_once_of_timestamps_in_seconds(tmp_path, capsys, field):
    times = [1000, 1_800_000_000_000, 1_800_000_000, 1_800_000_001]
    file = tmp_path / "records"
    file.write_text("".join(f'{{"{field}": {each}}}\n' for each in times))
    assert [Outgoing(*each).timestamp_ms for each in reader(file, "json", TextOptions())] == times
    (warning,) = capsys.readouterr().err.splitlines()
    assert "record 3 seems to be in seconds" in warning
