"""Random choices that are mostly right."""

from collections.abc import Sequence
from random import Random
from typing import Any

TIMEOUT_MS = 30_000
LONG_MS = 300_000
"""No session and no rebalance times out during a sequence."""
TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
"""The kinds of resources that have settings."""
UNKNOWN_ID = bytes(range(16))


def mostly(random: Random, usual: Any, *odd: Any, share: float = 0.15) -> Any:
    """`usual`, or sometimes one of the others."""
    return random.choice(odd) if random.random() < share else usual


def some(random: Random, items: Sequence[Any], least: int = 1, most: int = 3) -> list[Any]:
    """A few different items."""
    return random.sample(items, random.randint(least, min(most, len(items))))


def coin(random: Random) -> bool:
    return random.random() < 0.5
