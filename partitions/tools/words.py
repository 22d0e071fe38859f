"""Numbers, sizes and times as pages and commands show them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Final

UNKNOWN: Final = "–"
_SIZES: Final = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
_TIMES: Final = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000))


def number(value: float | None) -> str:
    """With commas between the thousands."""
    if value is None:
        return UNKNOWN
    return f"{value:,}" if isinstance(value, int) else f"{value:,.1f}".removesuffix(".0")


def size(count: float | None) -> str:
    """Of bytes."""
    if count is None:
        return UNKNOWN
    power = min(max(0, int(abs(count)).bit_length() - 1) // 10, len(_SIZES) - 1)
    return f"{_short(count / 1024**power) if power else round(count)} {_SIZES[power]}"


def duration(ms: float | None) -> str:
    """In the largest unit that fits."""
    if ms is None:
        return UNKNOWN
    unit, length = next((each for each in _TIMES if abs(ms) >= each[1]), ("ms", 1))
    return f"{_short(ms / length)} {unit}"


def moment(ms: int | None) -> str:
    """In UTC. Producers choose their records' times, so it may be any number."""
    if ms is None or ms < 0:
        return UNKNOWN
    try:
        at = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)
    except OverflowError:
        return f"{ms} ms"
    return f"{at:%Y-%m-%d %H:%M:%S} UTC"


def sentence(text: str) -> str:
    """The message of a command or a broker, with a capital and a full stop."""
    first = text.partition(" ")[0]
    text = text[0].upper() + text[1:] if first.isalpha() and first.islower() else text
    return text if text.endswith((".", "?", "!")) else f"{text}."


def counted(count: int, noun: str) -> str:
    """`1 broker`, `3 brokers`."""
    return f"{count:,} {noun_for(count, noun)}"


def noun_for(count: int, noun: str) -> str:
    """The singular or the plural, for a number that scripts may read, and that is not grouped."""
    return noun if count == 1 else f"{noun}s"


def _short(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.1f}".removesuffix(".0")
