"""Defines `FeatureRange` apart from `records`, which takes long to import, and which commands that
only read feature levels do not need."""

from typing import NamedTuple


class FeatureRange(NamedTuple):
    """The range of a feature's levels that a broker supports, including both ends."""

    name: str
    low: int
    high: int
