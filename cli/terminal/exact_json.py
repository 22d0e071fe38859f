"""Serializes JSON in which a Decimal is a number with all its digits, as in a decoded record."""

import json
import os
import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

_MARK: Final = os.urandom(16).hex()
"""Python's encoder can only write a Decimal as a string. This marks such a string, and no data can
have it by chance or by design."""
_BETWEEN: Final = os.urandom(16).hex()
_MARKED: Final = re.compile(f'"{_MARK}([^"]*)"')


def _marked(value: object) -> str:
    if not isinstance(value, Decimal):
        raise TypeError(f"a {type(value).__name__} is no type of JSON")
    return f"{_MARK}{value}"


_ENCODERS: Final = {
    each: json.JSONEncoder(ensure_ascii=each, check_circular=False, default=_marked)
    for each in (False, True)
}


def dumps(document: object, *, ensure_ascii: bool = False) -> str:
    """Serialize on one line, with the spaces of `json.dumps`."""
    text = _ENCODERS[ensure_ascii].encode(document)
    return _MARKED.sub(r"\1", text) if _MARK in text else text


def dumps_each(documents: Sequence[object]) -> list[str]:
    """Return `dumps` of each document. Starting the encoder costs more than a small document, so
    this serializes one list, and cuts it."""
    items: list[object] = [_BETWEEN] * (2 * len(documents) - 1)
    items[::2] = documents
    return dumps(items)[1:-1].split(f', "{_BETWEEN}", ') if documents else []
