"""Matches the anomalies of a run with the faults before them, and proposes a replay.

An anomaly has a period in which it must have arisen, such as from the last lost write to the first
read that lacks one. The faults of that period are its suspects. Their order is a guess.
"""

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Any, Final, NamedTuple

import msgspec

from jepsen.histories.injections import SCHEDULE, Injection, RecordedSchedule, healed_together
from jepsen.reports import moments
from jepsen.reports.secrets import is_masked

IS_BUG_REPORT: Final = "is_bug_report"
"""The key that marks the results in a bug report."""
SHOWN: Final = 3
"""An anomaly is listed with this many groups of faults."""
IN_FLIGHT_S: Final = 1.0
"""A fault is likely to have destroyed a write that was acknowledged up to this long before it."""
LOSSES: Final = ("lost", "lost-write", "lost-append", "lost-value", "unseen")
"""The anomalies whose writes are in `Verdict.losses`."""
BY_HARM: Final = (
    *("power", "truncated", "rot", "replace", "partition-kill", "pause-kill", "kill", "restart"),
    *("freeze", "partition", "pause"),
)
"""The kinds of faults that have broken most systems, the most harmful first."""

Group = Sequence[Injection]
"""Faults that were healed together."""


class _Period(NamedTuple):
    begin_s: float
    end_s: float


class Suspects(NamedTuple):
    of_anomalies: Mapping[str, Sequence[Group]]
    """The faults that preceded each anomaly, the likeliest first."""
    advice: str
    command: str

    def lines(self) -> Iterator[str]:
        """Yield the suspects and the command, for people."""
        for name, groups in self.of_anomalies.items():
            yield f"Faults before {name}{', the likeliest first' * (len(groups) > 1)}:"
            yield from (f"  {listed(group)}" for group in groups)
            if not groups:
                yield "  none"
        yield f"{self.advice}:"
        yield f"  {self.command}"

    def document(self) -> dict[str, Any]:
        """Return the suspects and the command, for programs."""
        preceding = {
            name: [
                {"only": numbers(group), "at_s": group[0].at_s, "faults": _described(group)}
                for group in groups
            ]
            for name, groups in self.of_anomalies.items()
        }
        return {"preceding faults": preceding, "replay": self.command}


def schedule_of(results: Mapping[str, Any]) -> RecordedSchedule | None:
    """Return the faults of a run, unless its results do not have them in a readable form."""
    try:
        return msgspec.convert(results.get(SCHEDULE), RecordedSchedule)
    except msgspec.ValidationError:
        return None


def of(results: Mapping[str, Any]) -> Suspects | None:
    """Return the suspects of a live run that is not valid, and otherwise None."""
    schedule = schedule_of(results)
    if schedule is None or not results["ended"] or results["verdict"]["valid"]:
        return None
    verdict, groups = results["verdict"], healed_together(schedule.faults)
    periods, ranked = {}, {}
    for name, examples in verdict["anomalies"].items():
        losses = verdict["losses"] if name in LOSSES else []
        periods[name] = _first(map(_of_loss, losses) if losses else _of_examples(examples))
        ranked[name] = _ranked(groups, periods[name], is_loss=bool(losses))[:SHOWN]
    if not ranked or not groups:
        return Suspects(ranked, "To repeat the run", replay_command(results))
    suspects = ranked[min(periods, key=lambda name: periods[name].end_s)]
    if not suspects:
        return Suspects(ranked, "To try it without faults", replay_command(results, "none"))
    if len(schedule.faults) == 1:
        return Suspects(ranked, "The run had no other fault. To repeat it", replay_command(results))
    likeliest = suspects[0] if len(groups) > 1 else [min(groups[0], key=_harmlessness)]
    advice = "To try the likeliest alone"
    return Suspects(ranked, advice, replay_command(results, numbers(likeliest)))


def replay_command(results: Mapping[str, Any], only: str = "") -> str:
    """Return the command that repeats the faults of a run, or `only` those with these numbers."""
    words = ["quorate", "jepsen", "run", "--replay", str(results.get("directory"))]
    if results.get(IS_BUG_REPORT):
        words += _not_taken_over(results)
    return shlex.join([*words, *(["--only", only] if only else []), *(results.get("ssh") or ())])


def classes_named(system: str, workload: str) -> dict[str, str]:
    """Return those of the two options whose values have the form MODULE:CLASS."""
    named = {"system": system, "workload": workload}
    return {option: value for option, value in named.items() if ":" in value}


def _not_taken_over(results: Mapping[str, Any]) -> Iterator[str]:
    """Yield the options that the reader of a bug report may have to give, except for secrets."""
    for option, value in classes_named(results["system"], results["workload"]).items():
        yield from (f"--{option}", value)
    for name, value in results["system_options"].items():
        if isinstance(value, str) and value and not is_masked(value):
            yield from ("-O", f"{name}={value}")


def numbers(group: Group) -> str:
    """Return the value of `--only` that selects these faults."""
    return ",".join(str(each.number) for each in group)


def listed(group: Group) -> str:
    """Describe faults in one line, which begins with their `numbers`."""
    return f"{numbers(group)} at {group[0].at_s:.1f} s: {_described(group)}"


def _described(group: Group) -> str:
    text = group[0].described()
    for each in group[1:]:
        is_later = each.at_s - group[0].at_s >= IN_FLIGHT_S
        text += f"; {'then ' * is_later}{each.described()}"
    return text


def _of_loss(loss: Sequence[Any]) -> _Period:
    write, read = loss
    return _Period(write[2] / 1e9, inf if read is None else read[2] / 1e9)


def _of_examples(examples: Iterable[Any]) -> Iterator[_Period]:
    for example in examples:
        if times := [float(moment.time) for moment in moments.of(example)]:
            yield _Period(min(times), max(times))


def _first(periods: Iterable[_Period]) -> _Period:
    """Return the period that ends first, narrowed by the others. Without any, it is the run."""
    periods = list(periods)
    end_s = min((each.end_s for each in periods), default=inf)
    return _Period(
        max((each.begin_s for each in periods if each.begin_s <= end_s), default=0), end_s
    )


def _ranked(groups: Sequence[Group], period: _Period, *, is_loss: bool) -> list[Group]:
    """Order the faults of the period by their harm, and add the earlier ones, the latest first."""
    begun = [group for group in groups if group[0].at_s <= period.end_s]
    earlier = [group for group in begun if group[0].heal_s < period.begin_s]

    def unlikeliness(group: Group) -> tuple[bool, tuple[int, int]]:
        has_met_write = is_loss and group[0].at_s <= period.begin_s + IN_FLIGHT_S
        return not has_met_write, min(map(_harmlessness, group))

    return [*sorted(begun[len(earlier) :], key=unlikeliness), *reversed(earlier)]


def _harmlessness(fault: Injection) -> tuple[int, int]:
    rank = BY_HARM.index(fault.kind) if fault.kind in BY_HARM else len(BY_HARM)
    return rank, -len(fault.targets) if isinstance(fault.targets, list) else 0
