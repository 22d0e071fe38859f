"""The rounds of a run, and the Markdown and JSON that are made of them."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

from bench.goals.builds import COMPILED, PLAIN
from bench.goals.rows import FLOOR, OTHERS, ROWS, Line
from bench.rounds import Figures, is_rate, medians

BUILDS = (COMPILED, PLAIN)
COLUMNS = (
    *("Measurement", "Peer", "Compiled", "Ratio", "Plain", "Ratio"),
    *("Goal", "Met", "Floor", "Distance"),
    *OTHERS,
)
UNKNOWN = "n/a"
PARTS = {
    "client_per_second": "the client's ceiling",
    "tasks_per_second": "the ceiling of trio's tasks",
    "disk_per_second": "the disk's ceiling",
    "waiting_per_second": "round trips and syncs allow",
    "client_us": "the client's request",
    "round_trip_us": "a round trip",
    "sync_us": "a sync",
    "sync_p99_us": "its p99",
}
"""Of floors."""


@dataclass(slots=True)
class Side:
    """What one side has done in one row."""

    warming: list[Figures] = field(default_factory=list)
    rounds: list[Figures] = field(default_factory=list)
    still_rising: bool = False
    missing: str = ""
    """What the machine lacks for it."""
    failure: str = ""

    def medians(self) -> Figures:
        """None of a side that has failed: its other rounds may be no better."""
        return {} if self.failure else medians(self.rounds)


Results = dict[str, dict[str, Side]]
"""By row and side."""


def shown(figure: str, value: float | None) -> str:
    """With three digits, and its unit."""
    if value is None:
        return UNKNOWN
    if figure.endswith("_us"):
        return f"{_digits(value / 1000)} ms" if value >= 1000 else f"{_digits(value)} us"
    if figure.endswith("_mib"):
        return f"{_digits(value)} MiB"
    return _digits(value) + (" x" if figure.startswith(("simulated", "tail")) else "/s")


def _digits(value: float) -> str:
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:#.3g}"


def _ratio(ours: float | None, theirs: float | None) -> float | None:
    return None if ours is None or not theirs else ours / theirs


def _times(ratio: float | None) -> str:
    return UNKNOWN if ratio is None else f"{ratio:.2f} x"


def _range(figure: str, *sides: Side) -> str:
    """The lowest and the highest ratio of a trial of the first side to one of the second."""
    ours, theirs = ([each[figure] for each in side.rounds if figure in each] for side in sides)
    ratios = [one / other for one in ours for other in theirs if other]
    return f" ({min(ratios):.2f} to {max(ratios):.2f})" if len(ratios) > 1 else ""


def _cells(line: Line, peer: str, sides: dict[str, Side]) -> Iterator[str]:
    found = {name: side.medians().get(line.figure) for name, side in sides.items()}
    figure, floor, theirs = line.figure, found.get(FLOOR), found.get(peer)
    yield line.title
    yield f"{peer}: {shown(figure, theirs)}"
    for name in BUILDS:
        yield shown(figure, found.get(name))
        ratio = _ratio(found.get(name), theirs)
        yield _times(ratio) + (_range(figure, sides[name], sides[peer]) if ratio else "")
    ours = [found.get(name) for name in BUILDS]
    if line.goal is None:
        yield from ("", "")
    else:
        goal = f"at {'least' if is_rate(figure) else 'most'} {line.goal:g} x"
        yield f"{goal} {line.against}".rstrip()
        base = found.get(line.against or peer)
        judged = ours if line.is_absolute else [_ratio(each, base) for each in ours]
        yield ", ".join(_verdict(each, line.goal, figure) for each in judged)
    if floor is None:
        yield from ("", "")
    else:
        yield shown(figure, floor)
        far = (_ratio(floor, each) if is_rate(figure) else _ratio(each, floor) for each in ours)
        yield ", ".join(map(_times, far))
    for name in OTHERS:
        other = found.get(name)
        ratios = ", ".join(_times(_ratio(each, other)) for each in ours)
        yield f"{shown(figure, other)}; {ratios}" if name in found else ""


def _verdict(value: float | None, goal: float, figure: str) -> str:
    if value is None:
        return UNKNOWN
    return "yes" if (value >= goal if is_rate(figure) else value <= goal) else "**no**"


def _line(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def lines(name: str, sides: dict[str, Side]) -> list[str]:
    """Those of one row."""
    row = ROWS[name]
    return [_line(list(_cells(line, row.peer, sides))) for line in row.lines]


def _notes(results: Results) -> Iterator[str]:
    for name, sides in results.items():
        floor = sides.get(FLOOR, Side()).medians()
        parts = [f"{PARTS[key]} {shown(key, floor[key])}" for key in PARTS if key in floor]
        if parts:
            yield f"The floor of `{name}`: {', '.join(parts)}."
    for side, each in results.get("consume-1k", {}).items():
        if cores := each.medians().get("client_cores"):
            yield f"In `consume-1k`, the client of {side} used {cores:.2f} cores."
    rounds = [one for sides in results.values() for each in sides.values() for one in each.rounds]
    if rounds:
        taken = [each["others_cores"] for each in rounds]
        yield (
            f"The idle sides together used {median(taken):.1%} of a core in the median trial, and "
            f"at most {max(taken):.1%}. All sides were idle at the beginning of "
            f"{sum(each['began_idle'] for each in rounds)} of {len(rounds)} trials."
        )
    yield from _troubles(results)


def _troubles(results: Results) -> Iterator[str]:
    rows: dict[str, list[str]] = {}
    for name, sides in results.items():
        for side, each in sides.items():
            if each.still_rising:
                rows.setdefault(f"{side} was still getting faster after its warm-up", []).append(
                    name
                )
            if each.missing:
                rows.setdefault(f"**{side} was not measured:** {each.missing}", []).append(name)
            if each.failure:
                last = each.failure.strip().splitlines()[-1]
                rows.setdefault(f"**{side} has failed:** {last}", []).append(name)
    for text, names in rows.items():
        yield f"{text} (`{'`, `'.join(names)}`)."


HEAD = [_line(COLUMNS), "|" + "---|" * len(COLUMNS)]


def markdown(about: str, results: Results) -> str:
    """For the performance page."""
    table = [line for name, sides in results.items() for line in lines(name, sides)]
    notes = [f"- {note}" for note in _notes(results)]
    return "\n".join([about, "", *HEAD, *table, "", *notes, ""])


def save(directory: Path, about: str, results: Results) -> None:
    """All that is known so far."""
    rows = {
        name: {side: asdict(each) for side, each in sides.items()}
        for name, sides in results.items()
    }
    (directory / "rounds.json").write_text(json.dumps({"about": about, "rows": rows}, indent=1))
    (directory / "table.md").write_text(markdown(about, results))
