"""Conditions on the fields of a key or a value, such as `customer.country=DE` or `key.id>7`."""

import math
import operator
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

from cli.records.readable import lowered

_FORM: Final = re.compile(r"([^=!<>~]+)(!=|<=|>=|==|=|<|>|~)(.*)", re.DOTALL)
_NUMBER: Final = re.compile(r"-?[0-9]{1,100}(\.[0-9]{1,400})?([eE][+-]?[0-9]{1,4})?")
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_WORDS: Final = {True: "true", False: "false", None: "null"}
_CONTAINERS: Final = (list, dict)
_SIDES: Final = ("key", "value")
_NAME_PARTS_MAX: Final = 16
"""A member's name is found if it has fewer dots than this."""


class Condition:
    """A test on one field of a record's key or value, such as `customer.country=DE`.

    The path may begin with `key` or with `value`, which is the default. In a list, a number selects
    one item; without a number, any item may match. If the path leads to nothing, its dots may also
    be those of a name, as in `{"log.level": "warn"}`.
    """

    def __init__(self, text: str) -> None:
        """Parse a condition. Raises ValueError with a message for the user."""
        found = _FORM.fullmatch(text)
        path = found[1].strip().split(".") if found else []
        if found is None or not all(path):
            raise ValueError(
                f"{text[:80]!r} is not a condition: give a field, one of = != < <= > >= ~, and a "
                "value, such as customer.country=DE."
            )
        self.side = path.pop(0) if path[0] in _SIDES else "value"
        self._path, sign, wanted = path, found[2], found[3].strip()
        is_quoted = len(wanted) > 1 and wanted[0] == wanted[-1] and wanted[0] in "\"'"
        self._text = wanted[1:-1] if is_quoted else wanted
        self._number = _number(self._text)
        self._float = math.nan if self._number is None else float(self._number)
        self._order: Callable[[Any, Any], bool] = _ORDERS.get(sign, operator.eq)
        self._is_negated = sign == "!="
        self._test = (
            self._contains if sign == "~" else self._is_ordered if sign in _ORDERS else self._equals
        )
        self._names = [[name] for name in path]
        self._dotted_names = [_joined(path[at : at + _NAME_PARTS_MAX]) for at in range(len(path))]
        self._longer_names = [(each[0], set(each[1:])) for each in self._dotted_names[:-1]]
        self.members = self._dotted_names[0] if path else [""]
        """The members of the document in which the path can begin, or "" for the whole."""

    def holds(self, document: object) -> bool:
        """Evaluate the condition on parsed JSON. No condition holds for a missing field, not even
        `!=`."""
        node, depth = document, 0
        for name in self._path:
            if not isinstance(node, dict) or name not in node:
                break
            node = node[name]
            depth += 1
        else:
            if not isinstance(node, _CONTAINERS):  # Most paths lead to one value, past no list.
                return self._test(node) != self._is_negated
        if not isinstance(node, list) and not self._meets_dotted_name(document):
            return False
        values = self._values(node, depth, self._names) if isinstance(node, list) else []
        if not values and len(self._path) > 1:
            values = self._values(document, 0, self._dotted_names)
        return bool(values) and any(map(self._test, values)) != self._is_negated

    def _meets_dotted_name(self, node: object) -> bool:
        """Return whether an object on the path has a member whose name is several of its parts."""
        for name, longer in self._longer_names:
            if not isinstance(node, dict):
                break
            if not node.keys().isdisjoint(longer):
                return True
            node = node.get(name)
        return False

    def _values(self, start: object, depth: int, names: list[list[str]]) -> list[object]:
        """Return the scalar values at the rest of the path, after `depth` names. This avoids
        recursion, because producers choose how deeply their documents nest."""
        found: list[object] = []
        waiting = [(start, depth)]
        while waiting:
            node, depth = waiting.pop()
            name = self._path[depth] if depth < len(self._path) else None
            if isinstance(node, list):
                if name is not None and re.fullmatch("[0-9]{1,9}", name):
                    waiting += [(item, depth + 1) for item in node[int(name) : int(name) + 1]]
                else:
                    waiting += [(item, depth) for item in node]
            elif isinstance(node, dict):
                for parts, member in enumerate(names[depth] if name is not None else (), 1):
                    if member in node:
                        waiting.append((node[member], depth + parts))
            elif name is None:
                found.append(node)
        return found

    def _equals(self, value: object) -> bool:
        if isinstance(value, (str, bool)) or value is None:
            return _text(value) == self._text
        return self._is_ordered(value)

    def _contains(self, value: object) -> bool:
        return lowered(self._text) in lowered(_text(value))

    def _is_ordered(self, value: object) -> bool:
        order = self._order
        if self._number is None:  # Texts are in order too, which suits dates.
            return isinstance(value, str) and order(value, self._text)
        if type(value) is int:
            return order(value, self._number)
        if type(value) is float and value != self._float and math.isfinite(value):
            return order(value, self._float)  # Rounding keeps the order of numbers that differ.
        number = _number(_text(value))  # Protobuf's JSON has large numbers as strings.
        return number is not None and order(number, self._number)


def _joined(parts: list[str]) -> list[str]:
    """Return the names that consist of the first part, of the first two, and so on."""
    return [".".join(parts[:count]) for count in range(1, len(parts) + 1)]


def _text(value: object) -> str:
    return _WORDS[value] if value is None or isinstance(value, bool) else str(value)


def _number(text: str) -> Decimal | None:
    return Decimal(text) if _NUMBER.fullmatch(text) else None
