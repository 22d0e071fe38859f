"""The result of a run, and its page."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import cycle
from typing import Literal
from xml.etree.ElementTree import Element

from bench.endurance import drift, growth
from bench.endurance.growth import Points, Series, Trend
from bench.endurance.plan import RECORD_BYTES, Plan
from jepsen.checkers.verdict import Verdict
from jepsen.reports.charts import Scale, TimeChart, line, outline, ticks
from jepsen.reports.fault_windows import FaultWindow
from jepsen.reports.markup import brief, element, page, table

COLOURS = ("#0969da", "#1a7f37", "#bc4c00", "#8250df", "#bf3989", "#57606a")
HEIGHT = 110
SPREAD_MAX = 10
"""Lines share a plot while their peaks differ by no more than this factor."""


@dataclass(slots=True)
class Result:
    """It is filled during the run, so one that ends early has a page too."""

    plan: Plan
    series: dict[Series, Points] = field(default_factory=dict)
    verdicts: dict[str, Verdict] = field(default_factory=dict)
    periodic_tasks: Counter[str] = field(default_factory=Counter)
    restarts: list[FaultWindow] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def trends(self) -> dict[Series, Trend]:
        """Judge every series, except latency and processor time if the machine was saturated, or
        if a change of its speed decides the verdict."""
        plan, found = self.plan, {}
        is_conclusive = not drift.why_inconclusive(self.series, plan.seconds)
        timed = self.series.get(drift.COMPUTATION, [])
        computation = drift.judge(drift.COMPUTATION, timed, plan, self.restarts)
        for name, points in sorted(self.series.items()):
            if drift.applies_to(name):
                trend = drift.judge(name, points, plan, self.restarts)
                if is_conclusive:
                    found[name] = drift.unless_due_to_the_machine(name, trend, computation)
                else:
                    found[name] = trend._replace(status="inconclusive")
            elif not drift.is_of_the_machine(name):
                found[name] = growth.judge(name, points, plan.seconds)
        return found

    def overview(self) -> dict[Series, str]:
        """Return the machine's load, the latency and the brokers' time in each sixth of the run."""
        shown = [it for it in self.series if drift.is_of_the_machine(it) or drift.applies_to(it)]
        return {
            it: growth.course(drift.medians_of_periods(self.series[it], self.plan.seconds))
            for it in sorted(shown)
        }

    def outcome(self) -> Literal["passed", "failed", "inconclusive"]:
        """A fault that was found fails the run, however busy the machine was."""
        if self._faults():
            return "failed"
        return "inconclusive" if self.failures() else "passed"

    def failures(self) -> list[str]:
        """The run has passed if there are none."""
        if doubt := drift.why_inconclusive(self.series, self.plan.seconds):
            doubts = [doubt]
        else:
            trends = self.trends().items()
            doubts = [f"{name}: {it}" for name, it in trends if it.status == "inconclusive"]
        return self._faults() + [f"drift cannot be judged: {each}" for each in doubts]

    def _faults(self) -> list[str]:
        found = [*self.errors]
        for name, verdict in self.verdicts.items():
            if not verdict.valid:
                details = brief(verdict.anomalies or verdict.doubts(), 400)
                found.append(f"workload {name}: {verdict.counts() or 'undecided'} {details}")
        found += [
            f"there were no {task}" for task, count in self.periodic_tasks.items() if not count
        ]
        failing = [(name, it) for name, it in self.trends().items() if it.fails]
        found += [f"{name} grows: {it}" for name, it in failing if it.medians]
        if unknown := [name for name, it in failing if not it.medians]:
            found.append(f"{len(unknown)} series have too few samples, such as {unknown[0]}")
        return found


def html(result: Result) -> bytes:
    """The verdict, the plots, and then the figures behind the verdict."""
    plan, failures = result.plan, result.failures()
    word = result.outcome()
    style = {"passed": "valid", "failed": "INVALID", "inconclusive": "unknown"}[word]
    about = (
        f"{plan.seconds / 60:g} minutes of {plan.rate:,} records of {RECORD_BYTES:,} B a second to "
        f"{plan.partitions:,} partitions. Growth is judged to the right of the vertical line."
    )
    verdicts = [
        (name, "yes" if it.valid else "no", brief(it.figures.get("succeeded", ""), 120))
        for name, it in result.verdicts.items()
    ]
    trends = [(str(name), it.course, it.status, it.reason) for name, it in result.trends().items()]
    overview = [(str(name), course) for name, course in result.overview().items()]
    return page(
        "Endurance",
        element("h1", "Endurance ", element("span", word, class_=f"word {style}")),
        element("p", about, f" Planted leak: {plan.leak}." if plan.leak else ""),
        *(element("pre", each) for each in failures),
        *_plots(result),
        element("h2", "Workloads"),
        table(("Workload", "Valid", "Operations that succeeded"), verdicts),
        element("h2", "Periodic tasks"),
        table(("Task", "Count"), [(task, f"{n:,}") for task, n in result.periodic_tasks.items()]),
        element("h2", "Load and speed"),
        table(("Series", "Medians in each sixth of the run"), overview),
        element("h2", "Growth"),
        table(("Series", "Medians that are compared", "Verdict", "Reason"), trends),
    )


def _plots(result: Result) -> Iterator[Element]:
    peaks = {name: max(value for _, value in it) for name, it in result.series.items() if it}
    for measure in (drift.MACHINE, drift.SPEED, growth.LATENCY, *growth.TOLERANCES):
        yield element("h2", measure[0].upper() + measure[1:])
        left = sorted((it for it in peaks if it.measure == measure), key=lambda it: -peaks[it])
        while left:
            top = peaks[left[0]]
            shown = [it for it in left[: len(COLOURS)] if peaks[it] * SPREAD_MAX >= top]
            del left[: len(shown)]
            yield from _plot(result, sorted(shown, key=_brokers_first), top or 1)


def _plot(result: Result, shown: list[Series], top: float) -> Iterator[Element]:
    last_ns = round(result.plan.seconds * 1e9)
    chart = TimeChart(result.restarts, last_ns, HEIGHT)
    up, half = Scale(0, top, chart.bottom, chart.top), chart.across(last_ns / 2)
    marks, keys = [line(half, chart.top, half, chart.bottom, "#8c959f")], []
    for name, colour in zip(shown, cycle(COLOURS)):
        places = [f"{chart.across(at * 1e9):.1f} {up(y):.1f}" for at, y in result.series[name]]
        marks.append(outline("M" + "L".join(places), colour))
        dot = element("i", style=f"background: {colour}")
        keys.append(element("span", dot, name.subject, class_="key"))
    yield element("div", *keys, class_="panels")
    yield chart.draw([(up(level), f"{level:,g}") for level in ticks(top, 5)], *marks)


def _brokers_first(series: Series) -> tuple[bool, str]:
    """In this order, a broker has the same colour in all plots."""
    return not series.subject.startswith("broker"), series.subject
