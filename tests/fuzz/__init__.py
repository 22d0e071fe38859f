"""Targets for coverage-guided fuzzing of the parsers of the store and its peers.

Each has `seeds()`, which our own encoders generate, and `run(data)`, which raises only for a bug.
An input begins with a byte of options. Where it is a list, SEPARATOR divides it, and the target
adds lengths and checksums, so that mutations get past them. No store outlives its input.
"""

TARGETS = ("http2", "grpc", "gateway", "snapshots", "peers", "fields")
SEPARATOR = b"\xfe~\xfd"
ITEMS_MAX = 64


def joined(options: int, *items: bytes) -> bytes:
    return bytes([options]) + SEPARATOR.join(items)


def divided(data: bytes) -> tuple[int, list[bytes]]:
    """The options and the items of an input."""
    return int.from_bytes(data[:1]), data[1:].split(SEPARATOR)[:ITEMS_MAX]
