"""Random parameters of a run that do not concern the faults."""

from __future__ import annotations

from random import Random
from typing import Final, NamedTuple

from raftlog.testing.network import LinkQuality

KIB: Final = 1024
SLOW: Final = LinkQuality(delay_min_us=5_000, delay_max_us=20_000)
"""Slow links: a round trip takes a considerable part of a heartbeat interval."""


class Parameters(NamedTuple):
    """Each run has few difficulties; many runs have all of them."""

    padding_bytes_max: int
    """Maximum size of the padding in each record."""
    segment_bytes: int
    """Small segments are rolled often, and recovered after a crash."""
    wire: LinkQuality
    """The quality of every link."""
    spare_descriptors: int
    """Descriptors above the least that a broker needs. With few, files are closed unsynced."""

    @classmethod
    def draw(cls, random: Random) -> Parameters:
        """Draw the parameters."""
        padding = random.choice((0, 0, 200, 3_000, 30_000))
        segment = random.choice((2, 16, 128, 1024)) * KIB
        wires = (LinkQuality(), LinkQuality(loss=0.01), LinkQuality(slow=0.02), SLOW)
        return cls(padding, segment, random.choice(wires), random.choice((0, 20, 1 << 20, 1 << 20)))
