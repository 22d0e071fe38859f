"""Formats numbers, sizes and times for the output of commands and the console's pages."""

from collections.abc import Container
from datetime import UTC, datetime, timedelta
from typing import Final

UNKNOWN: Final = "–"
_SIZES: Final = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
_TIMES: Final = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000))


def number(value: float | None) -> str:
    """Format a number with commas between the thousands, and None as a dash."""
    if value is None:
        return UNKNOWN
    return f"{value:,}" if isinstance(value, int) else f"{value:,.1f}".removesuffix(".0")


def size(count: float | None) -> str:
    """Format a number of bytes in binary units, such as `1.5 MiB`, and None as a dash."""
    if count is None:
        return UNKNOWN
    power = min(max(0, int(abs(count)).bit_length() - 1) // 10, len(_SIZES) - 1)
    return f"{_short(count / 1024**power) if power else round(count)} {_SIZES[power]}"


def duration(ms: float | None) -> str:
    """Format milliseconds in the largest unit that fits, such as `2.5 min`, and None as a dash."""
    if ms is None:
        return UNKNOWN
    unit, length = next((each for each in _TIMES if abs(ms) >= each[1]), ("ms", 1))
    return f"{_short(ms / length)} {unit}"


def age(seconds: int | None) -> str:
    """Format the age of a lag, and None as a dash."""
    return "0 s" if seconds == 0 else duration(None if seconds is None else seconds * 1000)


def moment(ms: int | None) -> str:
    """Format a Unix time in milliseconds as UTC, and None or a negative time as a dash. Producers
    choose their records' timestamps, so one that is out of range is shown as a number."""
    if ms is None or ms < 0:
        return UNKNOWN
    try:
        at = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)
    except OverflowError:
        return f"{ms} ms"
    return f"{at:%Y-%m-%d %H:%M:%S} UTC"


def sentence(text: str, names: Container[str] = ()) -> str:
    """Turn the message of a command or a broker into a sentence, with a capital and a full stop.
    A first word that is one of the `names` stays as it is."""
    first = text.partition(" ")[0]
    if first.isalpha() and first.islower() and first not in names:
        text = text[0].upper() + text[1:]
    return text if text.endswith((".", "?", "!")) else f"{text}."


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, such as `1 broker` or `3,000 brokers`."""
    return f"{count:,} {noun_for(count, noun)}"


def noun_for(count: int, noun: str) -> str:
    """Return the singular or the plural of `noun`. Unlike `counted`, this lets the caller print the
    number without commas, for scripts."""
    return noun if count == 1 else f"{noun}s"


def _short(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.1f}".removesuffix(".0")
