"""Values whose types must survive replication."""

import enum
from collections import deque
from typing import Any


class Colour(enum.IntEnum):
    RED = 1


def types(value: Any) -> Any:
    """A value with the types of all that is in it."""
    if isinstance(value, dict):
        return dict, [(types(key), types(each)) for key, each in value.items()]
    if isinstance(value, set | frozenset):
        return type(value), {repr(types(each)) for each in value}
    if isinstance(value, list | tuple | deque):
        return type(value), getattr(value, "maxlen", None), [types(each) for each in value]
    return type(value), value
