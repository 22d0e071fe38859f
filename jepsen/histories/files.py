"""Stores histories as JSON lines: one operation each, without its empty fields.

Jepsen's `index` is the line number, counted from 0. Keys of maps become strings, as in JSON. Files
of other programs may have more fields, which are ignored, or be one array of operations.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from difflib import get_close_matches
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import Any, Literal, Self

import msgspec

from jepsen.histories import edn
from jepsen.histories.foreign import with_defaults
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import Op
from metadata.input import files
from metadata.input.files import HISTORY, InvalidFile


class _Line(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True, gc=False):
    """The JSON schema of a history's line: the fields of `Op`, in the same order."""

    type: Literal["invoke", "ok", "fail", "info"]
    process: int | str
    f: str
    value: Any = None
    time: int = 0
    error: Any = None


class _WiderLine(_Line, forbid_unknown_fields=False):
    """A line from another program, whose unknown fields are ignored."""


_EDN = re.compile(rb"\s*(?:[\[(]\s*)?(?:[;#]|\{\s*:)")
"""Matches the beginning of a history in EDN, and never that of one in JSON."""
_NOT_JSON = "this is not JSON; the name of a file in Jepsen's format ends with .edn"
_ENCODER = msgspec.json.Encoder()
_DECODER = msgspec.json.Decoder(_Line)
_WIDER, _ANY = msgspec.json.Decoder(_WiderLine), msgspec.json.Decoder(dict[str, msgspec.Raw])
_operation = partial(tuple.__new__, Op)
"""`Op._make` without the cost of a Python function call."""
_AS_LIST = bytes.maketrans(b"{", b"[")
_NOT_OPENING = bytes(set(range(256)) - set(b"[{\n"))
_MANY_LEVELS = b"[" * (files.DEPTH_MAX + 1)
"""A JSON line with fewer opening brackets than this cannot exceed the limit on nesting, so it needs
no check of its depth."""


class Recorder:
    """Writes a history during the run. If the run is killed, at most the last line is lost."""

    def __init__(self, path: Path) -> None:
        """Create the file, or raise FileExistsError: a file has the history of only one run."""
        self._file = path.open("xb")

    def append(self, op: Op) -> None:
        """Append the operation to the history file as one JSON line. It is flushed, but not synced
        to disk."""
        line = _Line(*op)  # type: ignore[arg-type]
        self._file.write(_ENCODER.encode(line) + b"\n")
        self._file.flush()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        self._file.close()


class Recording:
    """The history in a JSON file, which is read again for each iteration.

    Raises ValueError with the number of an invalid line. To keep all of a long history in memory,
    disable the garbage collector (`gc_disabled`): this is three times as fast.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.truncated = False
        """Whether the last line was incomplete and so ignored, as after a killed run."""
        self._whole: list[Op] | None = None
        """If the file is one JSON array, its operations are cached here after the first
        iteration."""

    def __iter__(self) -> Iterator[Op]:
        self.truncated, number, begun = False, 1, False
        if self._whole is not None:
            yield from self._whole
            return
        blocks = files.blocks(self.path, HISTORY)
        for block in blocks:
            if not begun and (start := _EDN.match(block)):
                raise InvalidFile(self.path, _NOT_JSON, number + start[0].count(b"\n"))
            if not begun and block.lstrip().startswith(b"["):
                self._whole = list(self._array(chain([b"\n" * (number - 1), block], blocks)))
                yield from self._whole
                return
            try:
                operations = _operations(block)
                if _MANY_LEVELS in block.translate(_AS_LIST, _NOT_OPENING):
                    operations = self._within_depth(list(operations))
            except msgspec.DecodeError, RecursionError, UnicodeDecodeError, InvalidFile:
                operations = self._line_by_line(block, number, begun=begun)
            yield from operations
            number += block.count(b"\n")
            begun = begun or not block.isspace()

    def _within_depth(self, operations: list[Op]) -> Iterator[Op]:
        files.check_depth([x for op in operations for x in (op.value, op.error)], self.path)
        return iter(operations)

    def _line_by_line(self, block: bytes, first: int, *, begun: bool) -> Iterator[Op]:
        *whole, last = block.split(b"\n")
        self.truncated = (begun or bool(whole)) and _is_cut(last)
        for number, line in enumerate(whole if self.truncated else [*whole, last], first):
            if line.lstrip().startswith((b"{:", b"#")):
                raise InvalidFile(self.path, _NOT_JSON, number)
            if line.strip():
                found = files.parse_json(files.decoded(line, self.path, number), self.path, number)
                try:
                    yield _foreign(found)
                except msgspec.ValidationError as error:
                    raise InvalidFile(self.path, f"not an operation: {error}", number) from None

    def _array(self, blocks: Iterator[bytes]) -> Iterator[Op]:
        data = bytearray()
        for block in blocks:
            data += block
            if len(data) > HISTORY.bytes_max:
                cause = f"an array of operations has at most {HISTORY.bytes_max // files.MIB} MiB"
                raise InvalidFile(self.path, f"{cause}; write one operation per line")
        found = files.parse_json(files.decoded(bytes(data), self.path), self.path)
        for number, each in enumerate(found, 1):
            try:
                yield _foreign(each)
            except msgspec.ValidationError as error:
                cause = f"item {number} is not an operation: {error}"
                raise InvalidFile(self.path, cause) from None


@gc_disabled()
def read(path: Path) -> Iterable[Op]:
    """Open a history in JSON or EDN, so that it can be iterated several times.

    Raises ValueError: at once if the file does not begin like a history, else during an iteration.
    """
    if files.extension(path) == ".edn":
        return list(edn.read(path))
    recording = Recording(path)
    if path.is_file():
        next(iter(recording), None)
        return recording
    history = list(recording)  # a pipe can be read only once
    if recording.truncated:
        raise InvalidFile(path, "its last line is incomplete")
    return history


def _operations(lines: bytes) -> Iterator[Op]:
    try:
        found: Sequence[_Line] = _DECODER.decode_lines(lines)
    except msgspec.ValidationError:
        if any(map(_has_misspelt, set(map(tuple, _ANY.decode_lines(lines))))):
            raise
        found = _WIDER.decode_lines(lines)
    return map(_operation, map(msgspec.structs.astuple, found))


def _is_cut(line: bytes) -> bool:
    """Return whether the line is a truncated operation, and not a complete but invalid one."""
    try:
        msgspec.json.decode(line)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        return line.startswith(b"{") and ("truncated" in str(error) or line[-1] not in b"}] ")
    return False


def _foreign(fields: Any) -> Op:
    """Convert parsed JSON to an `Op`. Unknown fields are ignored, but misspelt ones are refused."""
    kind = _Line
    if isinstance(fields, dict):
        if _has_misspelt(names := tuple(fields)):
            fields = {name: fields[name] for name in _ours(names)}
        else:
            kind = _WiderLine
        with_defaults(fields)
    return _operation(msgspec.structs.astuple(msgspec.convert(fields, kind)))


@lru_cache(maxsize=256)
def _has_misspelt(names: tuple[str, ...]) -> bool:
    return any(name not in Op._fields for name in _ours(names))


def _ours(names: tuple[str, ...]) -> list[str]:
    """Return those field names of a JSON line that belong to `Op`, or that look like a misspelling
    of an `Op` field which the line lacks."""
    missing = tuple([name for name in Op._fields if name not in names])
    return [name for name in names if name in Op._fields or _is_near(name[:20].lower(), missing)]


@lru_cache(maxsize=256)
def _is_near(name: str, names: tuple[str, ...]) -> bool:
    return bool(get_close_matches(name, names, n=1, cutoff=0.75))
