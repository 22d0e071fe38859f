"""Reads and writes histories in EDN, the format of Jepsen's own checkers.

    {:type :ok, :process 0, :f :send, :value [[:send 5 [0 1]]], :time 12, :index 1}

Keywords become strings, sets become lists, and keys of maps become strings as in JSON. Tags are
ignored: `#jepsen.history.Op{...}` is read as a map, and `#object[...]`, frequent in errors, as a
list. Only the fields of `Op` and Jepsen's log of rebalances are kept.
"""

import json
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from sys import intern
from typing import Any, Final

from jepsen.histories.foreign import with_defaults
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, POLL, REBALANCE, Op, new
from metadata.input.files import DEPTH_MAX, HISTORY, MIB, InvalidFile, text_lines

CAUSE_CHARACTERS_MAX: Final = 200
LINE_CHARACTERS: Final = 100_000
"""A line of EDN with more characters than this is tokenized lazily, so that a syntax error is found
before the whole line has been processed."""
_TOKEN: Final = re.compile(
    r"""
    (?: [\s,]+ | ;.* )*+
    ( [()\[\]{}] | \#[{_]
    | "(?:[^"\\]|\\.)*+(?:"|\\?$)  # a string, which may go on in the next line
    | \\. [^\s,;"()\[\]{}]*     # a character
    | [^\s,;"()\[\]{}]+         # anything else, tags included
    | $ )
    """,
    re.VERBOSE,
)
_STRING_END: Final = re.compile(r'(?:[^"\\]|\\.)*+"')
_DISCARD: Final = object()
"""EDN's `#_` among the parsed items; it drops the next value."""
_NUMBER: Final = re.compile(r"([+-]?\d+)(\.\d*)?([eE][+-]?\d+)?[NM]?")
_TAG: Final = re.compile(r"#[^#_{]")
_NAME: Final = re.compile(r"[A-Za-z][\w.*+!?<>=-]*(/[\w.*+!?<>=-]+)?", re.ASCII)
_NEEDED: Final = frozenset({"type", "process", "f"})
_PAIRS: Final = {"(": ")", "[": "]", "{": "}", "#{": "}"}
_CLOSING: Final = frozenset(_PAIRS.values())
_CONSTANTS: Final = {
    "nil": None,
    "true": True,
    "false": False,
    "##Inf": float("inf"),
    "##-Inf": float("-inf"),
    "##NaN": float("nan"),
}


def read(path: Path) -> Iterator[Op]:
    """Read a sequence of operations, or vectors of them. ValueError names the invalid line."""
    reader = _Reader()
    for number, line in enumerate(text_lines(path, HISTORY), 1):
        try:
            yield from reader.feed(line)
        except ValueError as error:
            raise InvalidFile(path, str(error)[:CAUSE_CHARACTERS_MAX], number) from error
    if reader.is_inside():
        raise InvalidFile(path, "it ends inside an operation, or before its last bracket")


class _Reader:
    """Parses EDN line by line, and keeps only the operation that is still incomplete."""

    def __init__(self) -> None:
        self._items: list[Any] = []
        """The items so far within the innermost open bracket."""
        self._outer: list[tuple[str, list[Any]]] = []
        """The stack of open brackets, each with the items before it."""
        self._string: list[str] = []
        """The lines of a string whose closing quote has not come yet."""
        self._size = 0
        """Characters read since the line on which the last complete operation ended."""
        self._found: list[Op] = []

    def is_inside(self) -> bool:
        """Return whether a bracket or a string is still open."""
        return bool(self._outer or self._string)

    def feed(self, line: str) -> list[Op]:
        """Parse one more line, and return the operations that end on it."""
        self._size += len(line) + 1
        if self._size > HISTORY.bytes_max + 1:
            raise ValueError(
                "the operation is too large: an operation has at most "
                f"{HISTORY.bytes_max // MIB} MiB"
            )
        if self._string:
            end = _STRING_END.match(line)
            self._string.append(end[0] if end else line)
            if end is None:
                return []
            text, self._string, line = "\n".join(self._string), [], line[end.end() :]
            self._add(json.loads(text, strict=False))
        long = len(line) > LINE_CHARACTERS
        self._parse((each[1] for each in _TOKEN.finditer(line)) if long else _TOKEN.findall(line))
        found, self._found = self._found, []
        if found:
            self._size = 0
        return found

    def _parse(self, tokens: Iterable[str]) -> None:
        for token in tokens:
            if token in _PAIRS:
                if len(self._outer) == DEPTH_MAX:
                    raise ValueError(f"nested too deep: the limit is {DEPTH_MAX} levels")
                self._outer.append((token, self._items))
                self._items = []
            elif token in _CLOSING:
                self._close(token)
            elif token.isdecimal():
                self._add(int(token))
            elif token[:1] == ":":
                self._add(_keyword(token))
            elif token == "#_":
                self._items.append(_DISCARD)
            elif token[:1] == '"' and not _STRING_END.match(token, 1):
                self._string.append(token)
            elif token and not _TAG.match(token):
                self._add(_atom(token))

    def _add(self, value: Any) -> None:
        items, outer = self._items, self._outer
        if items and items[-1] is _DISCARD:
            items.pop()
        elif outer and (outer[0][0] == "{" or len(outer) > 1):
            items.append(value)
        else:
            self._found.append(_operation(value))

    def _close(self, bracket: str) -> None:
        opening, outer = self._outer.pop() if self._outer else ("", [])
        if _PAIRS.get(opening) != bracket:
            raise ValueError(f"{bracket} without an opening bracket")
        items, self._items = self._items, outer
        if items and items[-1] is _DISCARD:
            raise ValueError("the discard marker #_ has no value to drop")
        if opening == "{":
            self._add(_map(items))
        elif self._outer:
            self._add(items)
        elif outer:
            raise ValueError("the discard marker #_ cannot drop all operations")


@lru_cache(maxsize=1024)
def _keyword(token: str) -> str:
    """Return a keyword's name. The cache makes all occurrences share one string."""
    return token[1:]


def _map(items: list[Any]) -> dict[str, Any]:
    if len(items) % 2:
        raise ValueError(f"a key has no value: {items[-1]}")
    return dict(zip(map(str, items[::2]), items[1::2], strict=True))


def _atom(token: str) -> Any:
    if token[0] == '"':
        return json.loads(token, strict=False)
    if token[0] == "#" and token not in _CONSTANTS:
        raise ValueError(f"{token} is not part of Jepsen's format")
    number = _NUMBER.fullmatch(token)
    if number is None:
        return _CONSTANTS.get(token, token)
    return float(token.rstrip("M")) if number[2] or number[3] else int(number[1])


def _operation(form: Any) -> Op:
    if type(form) is not dict or not (
        form.keys() >= _NEEDED or with_defaults(form).keys() >= _NEEDED
    ):
        raise ValueError(f"not an operation: {form}")
    get = form.get
    type_, process, f, time = form["type"], form["process"], form["f"], get("time") or 0
    if type_ not in (INVOKE, OK, FAIL, INFO):
        raise ValueError(f"the type of an operation is invoke, ok, fail or info, not {type_}")
    if not (isinstance(process, (int, str)) and isinstance(time, int)):
        raise ValueError(f"the process or the time is not a whole number: {form}")
    name = "txn" if f is None else intern(str(f))
    op = new(Op, (intern(type_), process, name, get("value"), time, get("error")))
    if not get("rebalance-log"):
        return op
    try:
        moved = {key for each in form["rebalance-log"] for key in each["keys"]}
        return op._replace(value=_with_rebalances(op.value, sorted(moved))) if moved else op
    except TypeError, LookupError:
        raise ValueError(f"not a log of rebalances: {form['rebalance-log']}") from None


def _with_rebalances(value: list[Any], keys: list[Any]) -> list[Any]:
    """Return an operation's micro-operations with a rebalance of these `keys` inserted before every
    poll. Jepsen records that a rebalance happened during the operation, but not when, so it may
    precede any poll."""
    found = []
    for micro in value:
        found += [[REBALANCE, keys], micro] if micro[0] == POLL else [micro]
    return found


def write(path: Path, history: Iterable[Op]) -> None:
    """Write one operation per line, with an index."""
    with path.open("x", encoding="utf-8") as file:
        for index, op in enumerate(history):
            file.write(_printed({**_fields(op), "index": index}) + "\n")


def _fields(op: Op) -> dict[str, Any]:
    fields = {name: field for name, field in op._asdict().items() if field is not None}
    value = op.value if isinstance(op.value, list) else []
    moved = [micro for micro in value if isinstance(micro, list) and micro[:1] == [REBALANCE]]
    if moved:
        fields["value"] = [micro for micro in value if micro not in moved]
        fields["rebalance-log"] = [{"keys": keys} for _, keys in moved]
    return fields


def _printed(value: Any) -> str:
    """Format a value as EDN, with names as keywords and numeric map keys as numbers, like
    Jepsen."""
    if isinstance(value, dict):
        pairs = (f"{_printed_key(key)} {_printed(each)}" for key, each in value.items())
        return "{" + ", ".join(pairs) + "}"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(_printed, value)) + "]"
    if isinstance(value, str):
        return f":{value}" if _NAME.fullmatch(value) else json.dumps(value, ensure_ascii=False)
    return "nil" if value is None else json.dumps(value)


def _printed_key(key: Any) -> str:
    return str(key) if _NUMBER.fullmatch(str(key)) else _printed(key)
