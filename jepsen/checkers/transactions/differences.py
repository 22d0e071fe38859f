"""Shortens the transactions of an anomaly to what matters: where their reads differ."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

AROUND: Final = 2
"""An excerpt of a long list shows this many values on each side of the position of interest."""
PARTS_MAX: Final = 8
"""The explanation of an anomaly shows at most this many micro-operations of a transaction."""
LETTERS_MAX: Final = 120
"""An explanation shows at most this many characters of a single value."""


class TransactionText(NamedTuple):
    """The text of one micro-operation, split in three for highlighting.

    `marked` is the piece in which this read differs from another read of the same key.
    """

    before: str
    marked: str = ""
    after: str = ""


def first_difference(one: Sequence[Any], other: Sequence[Any]) -> int:
    """Return the first index at which two sequences differ, or the length of the shorter one."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((position for position, (a, b) in pairs if a != b), min(len(one), len(other)))


def around(values: Sequence[Any], position: int | None = None) -> str:
    """Format a list, showing only the values around `position`, or by default the last ones."""
    return "".join(_excerpt(values, len(values) if position is None else position))


def _excerpt(values: Sequence[Any], position: int) -> TransactionText:
    start = position - AROUND if position > 2 * AROUND else 0
    end = position + AROUND + 1 if len(values) > position + 2 * AROUND + 1 else len(values)
    before = ["…"] * (start > 0) + list(map(_short, values[start:position]))
    after = list(map(_short, values[position + 1 : end])) + ["…"] * (end < len(values))
    if position >= len(values):
        return TransactionText("[" + ", ".join(before), "]")
    return TransactionText(
        "[" + ", ".join([*before, ""]), _short(values[position]), ", ".join(["", *after]) + "]"
    )


def label(key: Any) -> str:
    """Format a key for a sentence, as "key 5" where a bare number would look like a value."""
    return _short(key) if isinstance(key, str) else f"key {_short(key)}"


def _short(value: Any) -> str:
    text = "nothing" if value is None else repr(value)
    return text if len(text) <= LETTERS_MAX else text[: LETTERS_MAX - 1] + "…"


def parts(
    transactions: Mapping[str, Any], keys: Collection[Any]
) -> dict[str, list[TransactionText]]:
    """Format the micro-operations of each named transaction as text, for the explanation of an
    anomaly.

    Of a transaction with more than PARTS_MAX micro-operations only that many are shown, preferably
    those on `keys`, the keys involved in the anomaly.
    """
    chosen = {name: _chosen(txn["value"], keys) for name, txn in transactions.items()}
    reads: dict[str, list[Any]] = {}
    for name, some in chosen.items():
        if transactions[name]["type"] == "ok":
            for part in some:
                if _is_read(part) and len(same := reads.setdefault(repr(part[1]), [])) < PARTS_MAX:
                    same.append(part[2])
    found = {}
    for name, some in chosen.items():
        is_ok, more = (
            transactions[name]["type"] == "ok",
            len(transactions[name]["value"]) - len(some),
        )
        found[name] = [_part(part, reads if is_ok else None) for part in some]
        found[name] += [TransactionText(f"{more} more")] * (more > 0)
    return found


def _chosen(value: Sequence[Any], keys: Collection[Any]) -> list[Any]:
    ranked = sorted(range(len(value)), key=lambda n: not any(k in keys for k in value[n][1:2]))
    return [value[position] for position in sorted(ranked[:PARTS_MAX])]


def _is_read(part: Sequence[Any]) -> bool:
    return len(part) == 3 and part[0] == "r"


def _part(part: Sequence[Any], reads: Mapping[str, Iterable[Any]] | None) -> TransactionText:
    if len(part) == 3 and part[0] in ("append", "w", "send"):
        verb = "write" if part[0] == "w" else part[0]
        return TransactionText(f"{verb} {_short(part[2])} to {label(part[1])}")
    if not _is_read(part):
        return TransactionText(" ".join([str(part[0]), *map(_short, part[1:])]))
    key, value = label(part[1]), part[2]
    if reads is None:
        return TransactionText(f"read {key}")
    others = [other for other in reads[repr(part[1])] if other != value]
    if not isinstance(value, list):
        return (
            TransactionText(f"read {key} as ", _short(value))
            if others
            else TransactionText(f"read {key} as {_short(value)}")
        )
    positions = [
        first_difference(value, other if isinstance(other, list) else []) for other in others
    ]
    if not positions:
        return TransactionText(f"read {key} as {around(value)}")
    before, marked, after = _excerpt(value, min(positions))
    return TransactionText(f"read {key} as {before}", marked, after)
