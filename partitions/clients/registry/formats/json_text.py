"""Parses and serializes the JSON of schemas and values, with limits and readable errors."""

import json
import math
import re
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

from partitions.clients.registry.formats import limits
from partitions.clients.registry.formats.errors import InvalidData, InvalidSchema, brief
from partitions.clients.registry.formats.schema import Warn

# An end is optional in each alternative, so that nothing is scanned twice.
STRING: Final = r""""(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?"""
_STRING_OR_COMMENT: Final = re.compile(STRING + r"|(//[^\n]*|/\*[\s\S]*?(?:\*/|\Z))")
_DIGITS_OF_FLOAT: Final = 15
_quoted: Final = json.JSONEncoder(ensure_ascii=False).encode


def without_comments(text: str) -> str:
    """Replace C-style comments with spaces, so that all other text keeps its line and column."""
    return _STRING_OR_COMMENT.sub(
        lambda found: re.sub(r"[^\n]", " ", found[1]) if found[1] else found[0], text
    )


class _Long(float):
    """A JSON number with more digits than a float holds. `text` keeps the original digits."""

    text: str


def _with_all_digits(text: str) -> float:
    number = finite(text)
    try:
        if Decimal(text) == Decimal(repr(number)):
            return number
    except ArithmeticError:
        raise ValueError(text) from None
    long = _Long(number)
    long.text = text
    return long


def float_if_exact(text: str) -> float | Decimal:
    """Parse a JSON fraction as a float, or as a Decimal if that would print as another number."""
    if len(text) <= _DIGITS_OF_FLOAT and "e" not in text and "E" not in text:
        return float(text)
    number = _with_all_digits(text)
    return Decimal(text) if isinstance(number, _Long) else number


def load(text: str) -> Any:
    try:
        document = json.loads(text, parse_float=_with_all_digits, parse_constant=finite)
        compact(document).encode()
    except json.JSONDecodeError as error:
        raise InvalidSchema(f"The schema is not JSON: {_located(error)}.") from None
    except UnicodeEncodeError:
        raise InvalidSchema("The schema has half of a surrogate pair in a string.") from None
    except ValueError:
        raise InvalidSchema("The schema has a number that is not finite, or too long.") from None
    level = [document]
    for _ in range(limits.DEPTH_MAX + 1):
        level = [
            child
            for parent in level
            if isinstance(parent, dict | list)
            for child in (parent.values() if isinstance(parent, dict) else parent)
        ]
    if level:
        raise limits.too_deep()
    return document


def load_to_encode(text: bytes, warn: Warn) -> Any:
    """Parse a key or value with all its digits, and warn if a repeated name hides a value."""

    def as_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        found = dict(pairs)
        if len(found) < len(pairs):
            [(name, _)] = Counter(name for name, _ in pairs).most_common(1)
            warn(f'An object repeats the name "{brief(name)}", and only its last value is written.')
        return found

    return load_value(text, Decimal, as_object)


def load_value(
    text: bytes,
    parse_float: Callable[[str], object] = float,
    as_object: Callable[[list[tuple[str, Any]]], object] | None = None,
) -> Any:
    """Parse a record's key or value as JSON, or raise InvalidData."""
    try:
        return json.loads(
            text.decode(),
            parse_float=parse_float,
            parse_constant=finite,
            object_pairs_hook=as_object,
        )
    except json.JSONDecodeError as error:
        raise InvalidData(f"The data is not JSON: {_located(error)}.") from None
    except UnicodeDecodeError:
        raise InvalidData("The data is not JSON: it is not UTF-8.") from None
    except ValueError, ArithmeticError:
        raise InvalidData("The data has a number that is not finite, or too long.") from None


def compact(document: object, *, sort_keys: bool = False) -> str:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":"), sort_keys=sort_keys)


def exact(document: object, *, sort_keys: bool = False) -> str:
    """Serialize a JSON document that this module's `load` has parsed, without whitespace. Numbers
    keep all their original digits, even more than a float holds."""
    if isinstance(document, dict):
        keys = sorted(document) if sort_keys else document
        pairs = (f"{_quoted(key)}:{exact(document[key], sort_keys=sort_keys)}" for key in keys)
        return f"{{{','.join(pairs)}}}"
    if isinstance(document, list):
        return f"[{','.join(exact(each, sort_keys=sort_keys) for each in document)}]"
    return document.text if isinstance(document, _Long) else _quoted(document)


def _located(error: json.JSONDecodeError) -> str:
    cause = error.msg.removesuffix(" at")
    return f"{cause[0].lower()}{cause[1:]} at line {error.lineno}, column {error.colno}"


def finite(text: str) -> float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(text)
    return number
