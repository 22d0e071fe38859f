"""Encodes CBOR without losing the exception of a signal handler.

`cbor2.dumps` asks `isinstance(value, Mapping)` about each list and tuple. That runs Python code, in
which a handler may raise, and cbor2 then prints the exception and drops it: a program would run on
after SIGTERM. With an encoder for these types it does not ask. The bytes are the same.
"""

from __future__ import annotations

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

encode_cbor: Final[Callable[[object], bytes]] = partial(cbor2.dumps, encoders=ENCODERS)
