"""Encodes CBOR without losing the exception of a signal handler.

`cbor2.dumps` asks `isinstance(value, Mapping)` about each list and tuple. That runs Python code, in
which a handler may raise, and cbor2 then prints the exception and drops it: a program would run on
after SIGTERM. With an encoder for these types it does not ask. The bytes are the same.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import cbor2

ENCODERS: Final[dict[type[Any], Callable[[Any, Any], None]]] = {
    list: cbor2.CBOREncoder.encode_array,
    tuple: cbor2.CBOREncoder.encode_array,
    # Once there are encoders, a type without one is slower.
    int: cbor2.CBOREncoder.encode_int,
    bytes: cbor2.CBOREncoder.encode_bytes,
    str: cbor2.CBOREncoder.encode_string,
}


class _WithNamedTuples(dict[type[Any], Callable[[Any, Any], None]]):
    """Adds the encoder of each named tuple at its first use. cbor2 drops no exception from here."""

    def __missing__(self, kind: type[Any]) -> Callable[[Any, Any], None]:
        if not issubclass(kind, tuple):
            raise KeyError(kind)  # cbor2 takes its own encoder
        self[kind] = cbor2.CBOREncoder.encode_array
        return self[kind]


_ALL_ENCODERS: Final = _WithNamedTuples(
    {
        **ENCODERS,
        # These would be slower through `__missing__`.
        bool: cbor2.CBOREncoder.encode_bool,
        float: cbor2.CBOREncoder.encode_float,
        dict: cbor2.CBOREncoder.encode_map,
        type(None): lambda encoder, value: encoder.encode_none(),
    }
)

encode_cbor: Final[Callable[[object], bytes]] = partial(cbor2.dumps, encoders=_ALL_ENCODERS)
