"""The one reader of users' files: paths, pipes and standard input.

Text is UTF-8, with or without a byte order mark, and its lines end with LF, CRLF or CR. Callers get
it without the mark, and with LF. The functions `read_*` return a whole file, which is limited by
its `FileKind`. `lines`, `text_lines` and `blocks` stream, and the limit is for each line. All raise
InvalidFile, whose message never shows content: it may be a secret.
"""

import codecs
import io
import json
import os
import re
import stat
import sys
import tomllib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain, islice
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

Source = str | os.PathLike[str] | IO[bytes]
"""Input comes from a path, `-` for standard input, or an open binary file, which stays open."""

KIB: Final = 1024
MIB: Final = 1024 * KIB
DEPTH_MAX: Final = 100
"""Lists and objects may nest this many levels deep, in every format."""
CHUNK_BYTES: Final = 128 * KIB
"""Files are read in chunks of this size, so that the parsed data fits the processor's cache."""


class FileKind(NamedTuple):
    """The name and size limit of one kind of input file; see docs/reference/limits.md."""

    name: str
    """Error messages use this name, as in "the limit for a settings file"."""
    bytes_max: int
    """For the whole file if it is read at once, and for each line if it is streamed."""


SETTINGS: Final = FileKind("a settings file", MIB)
CLIENT_SETTINGS: Final = FileKind("a client's settings", MIB)
PASSWORDS: Final = FileKind("a password", 64 * KIB)
CERTIFICATES: Final = FileKind("certificates or keys", 16 * MIB)
REPORT: Final = FileKind("a report", 64 * MIB)
TRANSACTION: Final = FileKind("a transaction", 8 * MIB)
PLAN: Final = FileKind("a list of partitions", 64 * MIB)
RECORDS: Final = FileKind("a record", 64 * MIB)
HISTORY: Final = FileKind("a history", 64 * MIB)

_MARK: Final = codecs.BOM_UTF8
_MARKED_TEXT: Final = re.compile(r"\ufeff(?=.*[\t-~])[^\0\ufffd]*?(?:[\n\r]|\Z)")
"""A byte order mark, and a valid first line with a character of ASCII, which may be its end."""
_DOTTED_KEY: Final = re.compile(
    r"""(?>\.[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+){2,}+"""
)
_AS_BRACKETS: Final = bytes.maketrans(b"{}", b"[]")
_NO_STRUCTURE: Final = bytes(set(range(256)) - set(b'"[]{}'))
NOT_UTF8: Final = "this is not UTF-8; save it as UTF-8"
_TOO_DEEP: Final = f"nested too deep: the limit is {DEPTH_MAX} levels"
_TOO_MANY_DIGITS: Final = "a number has too many digits"


class InvalidFile(ValueError):
    """A file cannot be used. A command that does not catch it ends with a usage error."""

    def __init__(self, source: Source, cause: str, line: int | None = None) -> None:
        self.name, self.cause, self.line = name_of(source), cause, line
        super().__init__(f"{self.name}{'' if line is None else f', line {line}'}: {cause}")


class NotToml(InvalidFile):
    """The file's syntax is not TOML, so the caller may try another format."""


class _Unreadable(Exception):
    """Says why a file cannot be read or decoded, but not on which line.

    All data before the error has been yielded, so the caller that counts the lines adds the line
    number, and raises InvalidFile.
    """


def expanded(path: str | os.PathLike[str]) -> Path:
    """Return the path with a leading `~` or `~user` replaced by the home directory."""
    return Path(os.path.expanduser(path))


def extension(path: str | os.PathLike[str]) -> str:
    """Return the path's extension in lower case, with its dot."""
    return Path(path).suffix.lower()


def name_of(source: Source) -> str:
    """Return the name by which error messages refer to a path, a stream or standard input."""
    name = os.fspath(source) if isinstance(source, str | os.PathLike) else None
    name = name or getattr(source, "name", None)
    if name in ("-", "<stdin>"):
        return "standard input"
    return name if isinstance(name, str) else "the input"


def read_bytes(
    source: Source, kind: FileKind, is_one: Callable[[bytes], bool] | None = None
) -> bytes:
    """Read a whole file without decoding it.

    `is_one` checks from the beginning of a long file whether it is of the expected kind, so that a
    wrong file is not read up to the limit.
    """
    data = io.BytesIO()
    with _opened(source) as file:
        for chunk in _whole(file, source, kind):
            data.write(chunk)
            if is_one is not None and data.tell() >= CHUNK_BYTES:
                if not is_one(data.getvalue()):
                    raise InvalidFile(source, f"it is not {kind.name}")
                is_one = None
    return data.getvalue()


def read_text(source: Source, kind: FileKind, *, errors: str = "strict") -> str:
    """Read a whole file as text. `errors` is that of `bytes.decode`."""
    with _opened(source) as file:
        unlimited = kind._replace(bytes_max=sys.maxsize)
        text = b"".join(_blocks(_whole(file, source, kind), source, unlimited, binary=False))
    return decoded(text, source, errors=errors)


def read_json(source: Source, kind: FileKind) -> Any:
    """Read a whole file, and parse it as JSON."""
    return parse_json(read_text(source, kind), source)


def blocks(source: Source, kind: FileKind, *, binary: bool = False) -> Iterator[bytes]:
    """Yield blocks of whole lines as soon as they arrive.

    Each line ends with LF, except perhaps the last. The bytes are not checked to be UTF-8.

    With `binary`, the lines may be any bytes. Then NUL is allowed, and a single CR ends lines only
    in a text without any LF. A text in UTF-16 is still refused: its lines would be split wrongly.
    """
    with _opened(source) as file:
        yield from _blocks(_chunks(file, source), source, kind, binary=binary)


def lines(source: Source, kind: FileKind, *, binary: bool = False) -> Iterator[bytes]:
    """Iterate over a file's lines as bytes without line ends. `blocks` explains the decoding."""
    return chain.from_iterable(map(_lines_of, blocks(source, kind, binary=binary)))


def _lines_of(block: bytes) -> list[bytes]:
    """Split a block. `split` looks at each byte, and takes eight times as long for long lines."""
    return [line.removesuffix(b"\n") for line in io.BytesIO(block)]


def text_lines(source: Source, kind: FileKind) -> Iterator[str]:
    """Yield a file's lines as text without line ends."""
    for number, line in enumerate(lines(source, kind), 1):
        yield decoded(line, source, number)


def decoded(data: bytes, source: Source, line: int = 1, *, errors: str = "strict") -> str:
    """Decode UTF-8, or raise InvalidFile. `line` is the line of `source` where `data` begins."""
    try:
        return data.decode(errors=errors)
    except UnicodeDecodeError as error:
        line += data.count(b"\n", 0, error.start)
        raise InvalidFile(source, NOT_UTF8, line) from None


def parse_json(text: str, source: Source, line: int | None = None) -> Any:
    """Parse JSON, or raise InvalidFile. Pass `line` if the text is just one line of `source`."""
    try:
        value = json.loads(text)
    except json.JSONDecodeError as error:
        cause = f"this is not JSON: {error.msg.removesuffix(' at')} at column {error.colno}"
        raise InvalidFile(source, cause, line or error.lineno) from None
    except RecursionError:
        raise InvalidFile(source, _TOO_DEEP, line) from None
    except ValueError:
        raise InvalidFile(source, _TOO_MANY_DIGITS, line or _line_of_digits(text)) from None
    if text.count("[") + text.count("{") > DEPTH_MAX:
        check_depth(value, source, line)
    return value


def parse_toml(text: str, source: Source) -> dict[str, Any]:
    """Parse the whole text of `source` as TOML, or raise InvalidFile."""
    for key in _DOTTED_KEY.finditer(text):  # tomllib's cost is the square of a key's parts
        if key[0].count(".") >= DEPTH_MAX:
            raise InvalidFile(source, _TOO_DEEP, text.count("\n", 0, key.start()) + 1)
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise NotToml(source, f"this is not TOML: {error}") from None
    except RecursionError:
        raise InvalidFile(source, _TOO_DEEP) from None
    except ValueError:
        raise InvalidFile(source, _TOO_MANY_DIGITS, _line_of_digits(text)) from None
    check_depth(table, source)
    return table


def check_depth(value: object, source: Source, line: int | None = None) -> None:
    """Raise InvalidFile if lists and dicts in the value are nested deeper than DEPTH_MAX."""
    level: list[Any] = [value]
    for _ in range(DEPTH_MAX + 1):
        level = [each for each in level if isinstance(each, list | dict)]
        if not level:
            return
        level = [x for each in level for x in (each.values() if isinstance(each, dict) else each)]
    raise InvalidFile(source, _TOO_DEEP, line)


def check_text_depth(text: bytes, source: Source, line: int | None = None) -> None:
    """Do what `check_depth` does for the value of this JSON, without parsing it."""
    if text.count(b"[") + text.count(b"{") <= DEPTH_MAX:
        return
    text = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    marks = text.translate(_AS_BRACKETS, _NO_STRUCTURE).replace(b'""', b"")
    brackets = bytearray()
    for outside in islice(marks.split(b'"'), 0, None, 2):
        brackets += outside
    for _ in range(DEPTH_MAX):
        brackets = brackets.replace(b"[]", b"")
    if b"[]" in brackets or brackets.count(b"[") > DEPTH_MAX:
        raise InvalidFile(source, _TOO_DEEP, line)


def _line_of_digits(text: str) -> int | None:
    found = re.search(r"(?<![\d_])[\d_]{600}", text)
    return None if found is None else text.count("\n", 0, found.start()) + 1


def _size(count: int) -> str:
    for unit, name in ((MIB, "MiB"), (KIB, "KiB")):
        if count % unit == 0:
            return f"{count // unit} {name}"
    return f"{count} bytes"


def _reason(error: Exception) -> str:
    return (getattr(error, "strerror", None) or str(error)).lower()


@contextmanager
def _opened(source: Source) -> Iterator[IO[bytes]]:
    if not isinstance(source, str | os.PathLike):
        yield source
    elif os.fspath(source) == "-":
        if getattr(sys.stdin, "buffer", None) is None:
            raise InvalidFile(source, "it is closed")
        yield sys.stdin.buffer
    else:
        try:
            file = expanded(source).open("rb")
        except (OSError, ValueError) as error:
            raise InvalidFile(source, _reason(error)) from error
        with file:
            yield file


def _chunks(file: IO[bytes], source: Source) -> Iterator[bytes]:
    read = getattr(file, "read1", file.read)  # does not wait until a pipe has filled the chunk
    try:
        while chunk := read(CHUNK_BYTES):
            yield chunk
    except OSError as error:
        raise InvalidFile(source, _reason(error)) from error


def _whole(file: IO[bytes], source: Source, kind: FileKind) -> Iterator[bytes]:
    """Yield a file's chunks up to its size limit. A regular file is checked before it is read."""
    cause = f"larger than {_size(kind.bytes_max)}, the limit for {kind.name}; is it the right file?"
    size = 0
    with suppress(OSError):
        status = os.fstat(file.fileno())
        if stat.S_ISREG(status.st_mode) and status.st_size > kind.bytes_max:
            raise InvalidFile(source, cause)
    for chunk in _chunks(file, source):
        size += len(chunk)
        if size > kind.bytes_max:
            raise InvalidFile(source, cause)
        yield chunk


def _blocks(
    chunks: Iterator[bytes], source: Source, kind: FileKind, *, binary: bool
) -> Iterator[bytes]:
    chunks = _without_mark(chunks)
    chunks = _binary_line_ends(chunks, kind) if binary else _line_ends(_without_nul(chunks))
    number = 1
    try:
        for block in _within_limit(_whole_lines(chunks, kind, binary=binary), kind):
            if not binary and _MARK[0] in block:  # files were joined
                block = block.removeprefix(_MARK).replace(b"\n" + _MARK, b"\n")
            if block:
                yield block
            number += len(block) - len(block.replace(b"\n", b""))  # `count` is many times slower.
    except _Unreadable as error:
        raise InvalidFile(source, str(error), number) from None


def _too_long(kind: FileKind) -> _Unreadable:
    return _Unreadable(
        f"the line is longer than {_size(kind.bytes_max)}, the limit for {kind.name}"
    )


def _whole_lines(chunks: Iterable[bytes], kind: FileKind, *, binary: bool) -> Iterator[bytes]:
    begun = bytearray()
    for chunk in chunks:
        end = chunk.rfind(b"\n") + 1
        if end:
            block = b"".join((begun, chunk[:end]))
            begun.clear()
            yield block.replace(b"\r\n", b"\n") if binary and b"\r" in block else block
        begun += chunk[end:]
        if len(begun) > kind.bytes_max + 1:  # with the CR of a CRLF
            raise _too_long(kind)
    if begun:
        yield bytes(begun[:-1] + b"\n" if begun.endswith(b"\r") else begun)


def _within_limit(found: Iterable[bytes], kind: FileKind) -> Iterator[bytes]:
    for block in found:
        start = 0
        while len(block) - start > kind.bytes_max:
            end = block.rfind(b"\n", start, start + kind.bytes_max + 1) + 1
            if not end:
                yield block[:start]
                raise _too_long(kind)
            start = end
        yield block


def _without_mark(chunks: Iterator[bytes]) -> Iterator[bytes]:
    head = b""
    while _MARK.startswith(head) and (chunk := next(chunks, b"")):
        head += chunk
    return chain([head.removeprefix(_MARK)], chunks)


def _refuse_wide_text(start: bytes) -> None:
    for encoding in ("UTF-16-LE", "UTF-16-BE", "UTF-32-LE", "UTF-32-BE"):
        if _MARKED_TEXT.match(codecs.getincrementaldecoder(encoding)("replace").decode(start)):
            raise _Unreadable(f"this is {encoding}; save it as UTF-8")


def _without_nul(chunks: Iterable[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        before, nul, _ = chunk.partition(b"\0")
        yield before
        if nul:
            raise _Unreadable(
                "this is not text: it has a NUL byte. If it is UTF-16, save it as UTF-8"
            )


def _line_ends(chunks: Iterable[bytes]) -> Iterator[bytes]:
    after_cr = False
    for chunk in filter(None, chunks):
        rest = chunk.removeprefix(b"\n") if after_cr else chunk
        after_cr = chunk.endswith(b"\r")
        yield rest.replace(b"\r\n", b"\n").replace(b"\r", b"\n") if b"\r" in rest else rest


def _binary_line_ends(chunks: Iterator[bytes], kind: FileKind) -> Iterator[bytes]:
    """Treat a lone CR as a line end only if the input begins as UTF-8 text without any LF."""
    head: list[bytes] = []
    size = 0
    for chunk in chunks:
        head.append(chunk)
        size += len(chunk)
        if b"\n" in chunk or size > kind.bytes_max + 1:
            break
    _refuse_wide_text(bytes(islice(chain.from_iterable(head), KIB)))
    is_text = not any(b"\n" in chunk or b"\0" in chunk for chunk in head) and _is_utf8(head)
    head.reverse()
    again = chain((head.pop() for _ in range(len(head))), chunks)
    yield from _line_ends(again) if is_text else again


def _is_utf8(chunks: list[bytes]) -> bool:
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        for chunk in chunks:
            decoder.decode(chunk)
    except UnicodeDecodeError:
        return False
    return True
