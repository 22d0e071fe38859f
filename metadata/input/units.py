"""Parses durations, sizes, rates and separators: `7d`, `512MiB`, `10MB/s`, `\\t`.

A number without a unit is in the unit of its option or setting. Every ValueError has a sentence
that completes "... is not allowed: ".
"""

import re
from collections.abc import Callable
from fractions import Fraction
from typing import Final, NamedTuple

CHARACTERS_MAX: Final = 100
_NUMBER: Final = r"(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)"
_BARE: Final = re.compile(rf"[+-]?{_NUMBER}(?:[eE][+-]?[0-9]{{1,3}})?")
_PART: Final = re.compile(rf"({_NUMBER}) *([A-Za-z]+) *")
_ISO: Final = re.compile(
    r"P(?=.)(?:(\d{1,9})D)?(?:T(?=.)(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9}(?:\.\d{1,9})?)S)?)?",
    re.ASCII | re.IGNORECASE,
)
_ISO_PART: Final = r"(?:([0-9]+(?:[.,][0-9]+)?){})?"
_ANY_ISO: Final = re.compile(
    "P(?=.){}{}{}{}(?:T(?=.){}{}{})?".format(*map(_ISO_PART.format, "YMWDHMS")),
    re.ASCII | re.IGNORECASE,
)
_SIZE: Final = re.compile(rf"({_NUMBER}) *(?:([kmgtp])(i?))?(b|bytes?)?", re.ASCII | re.IGNORECASE)
_BITS: Final = re.compile(r"([KMGTP]i?|k|[0-9 ])b$")
_DAY_MS: Final = 86_400_000
_LENGTHS_MS: Final = {
    word: length
    for length, words in {
        1: "ms msec msecs millis millisecond milliseconds",
        1000: "s sec secs second seconds",
        60_000: "m min mins minute minutes",
        3_600_000: "h hr hrs hour hours",
        _DAY_MS: "d day days",
        7 * _DAY_MS: "w week weeks",
        365 * _DAY_MS: "y year years",
    }.items()
    for word in words.split()
}
ESCAPE: Final = re.compile(r"\\(?:x[0-9a-fA-F]{2}|u(?![dD][89a-fA-F])[0-9a-fA-F]{4}|[0abfnrtv\\])")
_CONTROLS: Final = dict(zip("0abfnrtv\\", "\0\a\b\f\n\r\t\v\\", strict=True))


class Unparsable(ValueError):
    """A text is not `what` was expected, such as "a duration". `examples` has valid ones."""

    def __init__(self, what: str, examples: str) -> None:
        super().__init__(what, examples)
        self.what, self.examples = what, examples

    def __str__(self) -> str:
        return f"{self.what} is like {self.examples}"


def iso_duration_ms(text: str) -> int:
    """Parse an ISO 8601 duration of the form that Kafka accepts (PnDTnHnMnS) into milliseconds."""
    found = _ISO.fullmatch(text)
    if found is None:
        raise ValueError(f"{text[:80]!r} is not like P1D, PT30M or P1DT12H")
    days, hours, minutes, seconds = (Fraction(part or 0) for part in found.groups())
    return int((((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000)


def duration_ms(text: str) -> Fraction:
    """Parse `90s`, `1h30m`, `1.5 hours` or ISO 8601's `P1W` into milliseconds. A unit is
    required."""
    text = _trimmed(text)
    if _ISO.fullmatch(text):
        return Fraction(iso_duration_ms(text))
    if found := _ANY_ISO.fullmatch(text):
        years, months, *rest = [Fraction(part.replace(",", ".")) for part in found.groups("0")]
        if years or months:
            raise ValueError(
                "months and years differ in length: write days (P30D), or minutes as PT5M"
            )
        weeks, days, hours, minutes, seconds = rest
        return ((((weeks * 7 + days) * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000
    parts = _PART.findall(text)
    words = [word for _, word in parts]
    if words == ["M"] or any(word.lower() in ("mo", "month", "months") for word in words):
        raise ValueError("months differ in length: write days (30d), or minutes as 5m")
    lengths = [_LENGTHS_MS.get(word.lower(), 0) for word in words]
    descending = lengths == sorted(set(lengths), reverse=True)
    if not parts or _PART.sub("", text) or not all(lengths) or not descending:
        raise Unparsable("a duration", "500ms, 10s, 1h30m or 7d")
    each = [Fraction(number) * length for (number, _), length in zip(parts, lengths, strict=True)]
    return sum(each, Fraction(0))


def size_bytes(text: str) -> Fraction:
    """Parse a size into whole bytes. `1GB` and `1G` are 10^9; `1GiB` and `1Gi` are 2^30."""
    found = _SIZE.fullmatch(_trimmed(text))
    if found is None:
        raise Unparsable("a size", "100kB, 512MiB or 1.5GB")
    number, prefix, binary, _ = found.groups()
    power = "kmgtp".index(prefix.lower()) + 1 if prefix else 0
    return Fraction(round(Fraction(number) * (1024 if binary else 1000) ** power))


def bytes_per_second(text: str) -> Fraction:
    """Parse a rate such as `10MB/s` into bytes per second. The `/s` is optional."""
    size = _trimmed(text).removesuffix("/s").removesuffix("/sec").rstrip()
    if _BITS.search(size):
        raise ValueError("a small b can mean bits: write bytes, like 10MB/s")
    try:
        return size_bytes(size)
    except ValueError:
        raise Unparsable("a rate", "10MB/s or 512KiB/s") from None


def _trimmed(text: str) -> str:
    """Normalize white space, such as no-break spaces from a web page, and limit the length."""
    if len(text) > CHARACTERS_MAX:
        raise ValueError(f"the value has more than {CHARACTERS_MAX} characters")
    return " ".join(text.split())


class Unit(NamedTuple):
    """What an option or a setting counts in, such as seconds or MiB."""

    name: str
    read: Callable[[str], Fraction]
    """Parses a text with an explicit unit, such as "2m" or "1GiB", to milliseconds or bytes."""
    size: int = 1
    """In milliseconds or bytes."""

    def amount(self, text: str) -> Fraction:
        """Convert the text to this unit: for seconds, both "2m" and "120" give 120."""
        return Fraction(_trimmed(text)) if is_bare(text) else self.read(text) / self.size

    def plain(self, text: str) -> str:
        """Rewrite the text as a whole number of this unit. A bare number is returned unchanged."""
        if is_bare(text):
            return text
        amount = self.amount(text)
        if amount.denominator != 1:
            raise ValueError(f"only whole {self.name} are possible")
        return str(amount)


MILLISECONDS: Final = Unit("milliseconds", duration_ms)
SECONDS: Final = Unit("seconds", duration_ms, 1000)
MINUTES: Final = Unit("minutes", duration_ms, 60_000)
HOURS: Final = Unit("hours", duration_ms, 3_600_000)
BYTES: Final = Unit("bytes", size_bytes)
MEBIBYTES: Final = Unit("MiB", size_bytes, 2**20)
BYTES_PER_SECOND: Final = Unit("bytes per second", bytes_per_second)

_UNITS_BY_NAME: Final = (
    (r"bytes\.per\.second$|throttled\.rate$", BYTES_PER_SECOND),
    (r"\.ms(\.|$)|\.time\.before\.relogin$", MILLISECONDS),
    (r"\.(seconds|secs)$", SECONDS),
    (r"\.minutes$", MINUTES),
    (r"\.hours$", HOURS),
    (r"\.bytes(\.|$)|(^|\.)(buffer|receive|batch|request)\.size$|^buffer\.memory$", BYTES),
    (r"\.kbytes$", Unit("KiB", size_bytes, 1024)),
)


def unit_of(setting: str) -> Unit | None:
    """Infer a broker's or client's setting's unit from its name, or return None if it has none."""
    return next((unit for name, unit in _UNITS_BY_NAME if re.search(name, setting)), None)


def is_bare(text: str) -> bool:
    """Return whether the text is a number without a unit."""
    return _BARE.fullmatch(text.strip()) is not None


def unescape(text: str) -> bytes:
    r"""Convert an argument to bytes, resolving escapes: `\\t`, `\\0`, `\\x1f`, `\\u00a7`, `\\\\`.

    Any other backslash stands for itself.
    """
    return ESCAPE.sub(_unescaped, text).encode(errors="surrogateescape")


def _unescaped(found: re.Match[str]) -> str:
    letter, digits = found.group()[1], found.group()[2:]
    if letter == "x":
        return bytes.fromhex(digits).decode(errors="surrogateescape")
    return chr(int(digits, 16)) if digits else _CONTROLS[letter]
