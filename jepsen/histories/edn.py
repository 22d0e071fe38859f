"""Histories in Jepsen's format, for Jepsen's checkers, and for checking Jepsen's histories here.

    {:type :ok, :process 0, :f :send, :value [[:send 5 [0 1]]], :time 12, :index 1}

Keywords become strings, sets become lists, and keys of maps become strings as in JSON. Tags are
ignored: `#jepsen.history.Op{...}` is read as a map, and `#object[...]`, frequent in errors, as a
list. Only the fields of `Op` and Jepsen's log of rebalances are kept.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from jepsen.checkers.logs import POLL, REBALANCE
from jepsen.histories.operation import Op
from metadata.input.files import DEPTH_MAX, HISTORY, InvalidFile, text_lines

CAUSE_CHARACTERS_MAX: Final = 200
_TOKEN: Final = re.compile(
    r"""
    (?: [\s,]+ | ;.* )*+
    ( [()\[\]{}] | \#\{
    | "(?:[^"\\]|\\.)*"
    | \\. [^\s,;"()\[\]{}]*     # a character
    | [^\s,;"()\[\]{}]+         # anything else, tags included
    | $
    | . )                       # an unterminated string
    """,
    re.VERBOSE,
)
_NUMBER: Final = re.compile(r"([+-]?\d+)(\.\d+)?([eE][+-]?\d+)?[NM]?")
_TAG: Final = re.compile(r"#[^#_{]")
_NAME: Final = re.compile(r"[A-Za-z][\w.*+!?<>=-]*(/[\w.*+!?<>=-]+)?", re.ASCII)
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
    for number, line in enumerate(text_lines(path, HISTORY), start=1):
        try:
            operations = [
                _operation(each)
                for form in reader.feed(line)
                for each in (form if isinstance(form, list) else [form])
            ]
        except ValueError as error:
            raise InvalidFile(path, str(error)[:CAUSE_CHARACTERS_MAX], number) from error
        yield from operations
    if reader.is_inside():
        raise ValueError(f"{path} ends inside an operation")


class _Reader:
    """Parses lines into lists and maps. A string must end on its line, as in Jepsen's output."""

    def __init__(self) -> None:
        self._items: list[Any] = []
        """The items of the innermost open bracket."""
        self._outer: list[tuple[str, list[Any]]] = []
        """The open brackets, each with the items before it."""

    def is_inside(self) -> bool:
        """True if a bracket is open."""
        return bool(self._outer)

    def feed(self, line: str) -> list[Any]:
        """The top-level values that end on this line."""
        for token in _TOKEN.findall(line):
            if token.isdecimal():
                self._items.append(int(token))
            elif token in _PAIRS:
                if len(self._outer) == DEPTH_MAX:
                    raise ValueError(f"nested too deep: the limit is {DEPTH_MAX} levels")
                self._outer.append((token, self._items))
                self._items = []
            elif token in _CLOSING:
                self._close(token)
            elif token and not _TAG.match(token):
                self._items.append(_atom(token))
        if len(self._outer) == 1 and self._outer[0][0] != "{" and self._items:
            _operation(self._items[-1])  # a wrong file is refused before its bracket closes
        if self._outer:
            return []
        found, self._items = self._items, []
        return found

    def _close(self, bracket: str) -> None:
        opening, outer = self._outer.pop() if self._outer else ("", [])
        if _PAIRS.get(opening) != bracket:
            raise ValueError(f"{bracket} without an opening bracket")
        outer.append(_map(self._items) if opening == "{" else self._items)
        self._items = outer


def _map(items: list[Any]) -> dict[str, Any]:
    if len(items) % 2:
        raise ValueError(f"a key has no value: {items[-1]}")
    return dict(zip(map(str, items[::2]), items[1::2], strict=True))


def _atom(token: str) -> Any:
    if token[0] == ":":
        return token[1:]
    if token[0] == '"':
        return json.loads(token, strict=False)
    if token[0] == "#" and token not in _CONSTANTS:
        raise ValueError(f"{token} is not part of Jepsen's format")
    number = _NUMBER.fullmatch(token)
    if number is None:
        return _CONSTANTS.get(token, token)
    return float(token.rstrip("M")) if number[2] or number[3] else int(number[1])


def _operation(form: Any) -> Op:
    if not isinstance(form, dict) or not {"type", "process", "f"} <= form.keys():
        raise ValueError(f"not an operation: {form}")
    op = Op(**{field: form[field] for field in Op._fields if field in form})
    moved = {key for each in form.get("rebalance-log") or () for key in each["keys"]}
    return op._replace(value=_with_rebalances(op.value, sorted(moved))) if moved else op


def _with_rebalances(value: list[Any], keys: list[Any]) -> list[Any]:
    """Put the rebalance before every poll: Jepsen does not record when it happened."""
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
    """Names are written as keywords, and numeric keys of maps as numbers, as in Jepsen."""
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
