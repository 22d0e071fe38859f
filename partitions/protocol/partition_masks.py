"""Represents a set of a topic's partitions as an integer, with bit n for partition n."""

from collections.abc import Iterable

type PartitionMask = int


def mask_of(partitions: Iterable[int]) -> PartitionMask:
    """Return the mask with these partitions."""
    return sum(1 << number for number in set(partitions))


def partitions_in(mask: PartitionMask) -> list[int]:
    """Return the partitions of a mask, in order."""
    return [number for number, bit in enumerate(reversed(f"{mask:b}")) if bit == "1"]


def encode_mask(mask: PartitionMask) -> bytes:
    """Serialize a mask in as few bytes as possible. `int.from_bytes` reads it."""
    return mask.to_bytes((mask.bit_length() + 7) // 8)
