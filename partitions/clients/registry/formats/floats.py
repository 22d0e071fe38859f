"""Converts JSON numbers to the floats and doubles of Avro and Protobuf, and notices lost digits."""

import math
import struct
from decimal import Decimal
from typing import Final

from partitions.clients.registry.formats.errors import location, mismatch
from partitions.clients.registry.formats.schema import Warn

NOT_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
"""The strings that stand for these floats in JSON."""
_LAYOUTS: Final = {"float": struct.Struct("<f"), "double": struct.Struct("<d")}


def nearest(number: int | Decimal, kind: str, path: str, warn: Warn) -> float:
    """Return the "float" or "double" for `number`, or raise InvalidData.

    Hardly any fraction is exact in binary, so 0.1 counts as unchanged: its digits read back. A
    fraction with more digits than the type holds is usually a measurement, and gives a warning.
    Such an integer may be an id or an amount, and is refused, as is a number that is too large.
    """
    layout = _LAYOUTS[kind]
    try:
        stored: float = layout.unpack(layout.pack(float(number)))[0]
    except OverflowError:
        stored = math.inf
    if stored == number:
        return stored
    if isinstance(number, Decimal) and Decimal(repr(stored)) == number:
        return stored
    if not math.isfinite(stored):
        raise mismatch(path, number, f"of the type {kind}, whose range does not include it")
    digits = len(bytes(Decimal(number).as_tuple().digits).rstrip(b"\0"))
    reads_back = number in (Decimal(repr(stored)), Decimal(f"{stored:.{digits}g}"))
    if isinstance(number, int) and not reads_back:
        raise mismatch(path, number, f"of the type {kind}, which would round it to {stored:.0f}")
    if isinstance(number, int) or not reads_back:
        warn(f"{location(path)} has more digits than a {kind} holds, and is rounded.")
    return stored
