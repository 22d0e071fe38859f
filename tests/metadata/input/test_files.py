"""The reader of users' files."""

import io
import os
import random

import pytest

from metadata.input import files
from metadata.input.files import FileKind, InvalidFile
from tests.kits.metadata.saving import REFUSED, WAYS, saved

SMALL = FileKind("a test", 1024)


class Pipe(io.RawIOBase):
    """Delivers its bytes in pieces of random sizes."""

    def __init__(self, data, chance):
        self.data, self.chance = io.BytesIO(data), chance

    def read(self, size):
        return self.data.read(self.chance.choice((1, 1, 2, 3, 7, size)))


@pytest.mark.parametrize("seed", range(20))
def test_a_text_is_the_same_however_it_is_saved_and_delivered(seed):
    chance = random.Random(seed)
    letters = "ab =\té上\u0d0a\u2028\x85\x0c😀"
    lines = ["".join(chance.choices(letters, k=chance.randrange(9))) for _ in range(6)] + ["z"]
    text = "\n".join(lines) + chance.choice(("", "\n"))
    for way in WAYS:
        data = saved(text, *way)
        assert files.read_text(Pipe(data, chance), SMALL) == text, way
        assert list(files.text_lines(Pipe(data, chance), SMALL)) == lines, way
        binary = files.lines(Pipe(data, chance), SMALL, binary=True)
        assert [line.decode() for line in binary] == lines, way


@pytest.mark.parametrize("seed", range(20))
def test_binary_lines_stay_byte_for_byte(seed):
    chance = random.Random(seed)
    lines = [bytes(chance.choices(b"\0\r\xff\xfe\xef\xbb\xbfa", k=9)) + b"." for _ in range(9)]
    lines[0] = chance.choice((b"", b"\xff\xfe\0\xd8", b"\xfe\xff\0\0", b"a\r")) + b"." + lines[0]
    data = b"\n".join(lines) + b"\n"
    assert list(files.lines(Pipe(data, chance), SMALL, binary=True)) == lines


@pytest.mark.parametrize("line", [b"\xff\xfe", b"\xff\xfeabc", b"\xfe\xffab", b"\xff\xfe\0\x01"])
def test_a_record_that_only_begins_like_utf16_is_left(line):
    assert list(files.lines(io.BytesIO(line + b"\n"), SMALL, binary=True)) == [line]


@pytest.mark.parametrize("seed", range(20))
def test_a_stream_stops_at_the_first_bad_line_and_names_it(seed):
    chance = random.Random(seed)
    good = ["x" * chance.choice((0, 1, 1024)) for _ in range(chance.randrange(5))]
    bad, cause = chance.choice([("y" * 1025, "longer than 1 KiB"), ("y\0", "not text")])
    data = saved("\n".join([*good, bad, "after"]), *chance.choice(WAYS))
    found = []
    with pytest.raises(InvalidFile, match=f"line {len(good) + 1}: .*{cause}"):
        found.extend(files.text_lines(Pipe(data, chance), SMALL))
    assert found == good


@pytest.mark.parametrize(
    "data, message",
    [
        (b"a\r\n# caf\xe9\r\n", "line 2: this is not UTF-8; save it as UTF-8"),
        ("a=1".encode("utf-16-le"), "line 1: this is not text"),
        (b"x" * 1025, "larger than 1 KiB, the limit for a test"),
    ],
)
def test_a_refusal_names_file_line_and_cause(tmp_path, data, message):
    (tmp_path / "f").write_bytes(data)
    with pytest.raises(InvalidFile, match=f"^{tmp_path}/f.*{message}"):
        files.read_text(tmp_path / "f", SMALL)


@pytest.mark.parametrize("encoding", REFUSED)
@pytest.mark.parametrize("text", ["a", "a:1\nb:2\n", "一上\n二\n"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_wide_encoding_is_refused_before_its_first_line(encoding, text, end):
    data = saved(text, encoding, end)
    with pytest.raises(InvalidFile, match="save it as UTF-8"):
        files.read_text(io.BytesIO(data), SMALL)
    with pytest.raises(InvalidFile, match="save it as UTF-8"):
        next(files.text_lines(io.BytesIO(data), SMALL))
    with pytest.raises(InvalidFile, match=f"line 1: this is {encoding.upper()}; save it as UTF-8"):
        next(files.lines(io.BytesIO(data), SMALL, binary=True))


@pytest.mark.parametrize("data", [b"\xff\xfeA\0\0\xdc\x01\x02", b"\xfe\xff\0A\0\0\x01\x02"])
def test_bytes_that_only_begin_like_a_wide_text_pass(data):
    assert list(files.lines(io.BytesIO(data + b"\n"), SMALL, binary=True)) == [data]


@pytest.mark.parametrize("encoding", REFUSED)
@pytest.mark.parametrize("start", ["a", "ab"])
def test_a_wide_text_is_refused_wherever_its_sample_cuts_a_long_line(encoding, start):
    data = saved(start + "\N{GRINNING FACE}" * 600, encoding, "\n")
    with pytest.raises(InvalidFile, match="save it as UTF-8"):
        next(files.lines(io.BytesIO(data), files.RECORDS, binary=True))


def test_endless_input_is_refused():
    with pytest.raises(InvalidFile, match="larger than"):
        files.read_bytes("/dev/zero", SMALL)
    with pytest.raises(InvalidFile, match="line 1: the line is longer"):
        next(files.lines("/dev/zero", SMALL, binary=True))


def test_a_line_is_delivered_before_the_pipe_ends():
    reading, writing = os.pipe()
    with open(reading, "rb") as source, open(writing, "wb", buffering=0) as sink:
        sink.write(b"a\n")
        assert next(files.lines(source, SMALL, binary=True)) == b"a"


def test_paths(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "A.JSON").write_bytes(b"\xef\xbb\xbf[1,\n\xef\xbb\xbf2]")
    assert files.read_json("~/A.JSON", SMALL) == [1, 2]
    assert files.extension("~/A.JSON") == ".json"
    for path, cause in (("~/b", "no such file"), ("~", "is a directory")):
        with pytest.raises(InvalidFile, match=f"^{path}: {cause}"):
            files.read_text(path, SMALL)


@pytest.mark.parametrize(
    "parse, text, message",
    [
        (files.parse_json, "[" * 101 + "]" * 101, "nested too deep"),
        (files.parse_json, "[" * 100_000, "nested too deep"),
        (files.parse_json, "[\n" + "9" * 5000 + "]", "line 2: a number has too many digits"),
        (files.parse_json, "[\n1,,]", "line 2: this is not JSON"),
        (files.parse_toml, "a=" + "[" * 100_000, "nested too deep"),
        (files.parse_toml, "\n" + "a." * 100_000 + "a=1", "line 2: nested too deep"),
        (files.parse_toml, "a=" + "9" * 5000, "line 1: a number has too many digits"),
    ],
    ids=range(7),
)
def test_nesting_and_numbers_are_limited(parse, text, message):
    with pytest.raises(InvalidFile, match=message):
        parse(text, "f")


def test_nesting_up_to_the_limit_is_read():
    assert files.parse_json("[[]," + "[" * 99 + "]" * 100, "f")
