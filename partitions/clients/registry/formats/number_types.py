"""Knows the types of numbers and times that the rules of several formats compare."""

from typing import Final

_FLOATS: Final = {"float": 2**24, "float32": 2**24, "double": 2**53, "float64": 2**53}
NUMBER_TYPES: Final[dict[str, tuple[int, int]]] = {
    "bool": (0, 1),
    **{f"int{bits}": (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) for bits in (8, 16, 32, 64)},
    **{f"uint{bits}": (0, 2**bits - 1) for bits in (8, 16, 32, 64)},
    **{name: (-limit, limit) for name, limit in _FLOATS.items()},
}
"""The range in which each type has all whole numbers."""
_CONNECT, _DEBEZIUM = "org.apache.kafka.connect.data.", "io.debezium.time."
CONNECT_TIMES: Final = {
    _CONNECT + "Date": "date",
    _CONNECT + "Time": "time-millis",
    _CONNECT + "Timestamp": "timestamp-millis",
    _DEBEZIUM + "Date": "date",
    _DEBEZIUM + "Time": "time-millis",
    _DEBEZIUM + "MicroTime": "time-micros",
    _DEBEZIUM + "NanoTime": "time-nanos",
    _DEBEZIUM + "Timestamp": "timestamp-millis",
    _DEBEZIUM + "MicroTimestamp": "timestamp-micros",
    _DEBEZIUM + "NanoTimestamp": "timestamp-nanos",
    _DEBEZIUM + "MicroDuration": "duration-micros",
    _DEBEZIUM + "NanoDuration": "duration-nanos",
    _DEBEZIUM + "Year": "year",
}
"""The unit of each of Kafka Connect's times, whose name is Avro's `connect.name`, and JSON Schema's
`title`."""


def holds(reader: str, writer: str) -> bool:
    """Return whether the type `reader` has every number of the type `writer`, without rounding."""
    if writer in _FLOATS and reader not in _FLOATS:
        return False
    (low, high), (lowest, highest) = NUMBER_TYPES[reader], NUMBER_TYPES[writer]
    return low <= lowest and highest <= high
