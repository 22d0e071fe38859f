"""Decides whether an injected fault had an effect, and summarizes that for the results of the test
run."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from jepsen.histories.fault_words import described
from jepsen.hosts.process_tree import State
from jepsen.systems.system import System

EFFECTS: Final = "effects"
"""Under this key, a run's statistics (`Verdict.figures`) have a table with a row for each injected
fault, which says whether it had an effect."""
NO_EFFECT: Final = "no effect"
"""Under this key, a run's statistics (`Verdict.figures`) have a sentence for each injected fault
that had no effect."""
SUMMARY: Final = "faults"
RAN: Final = "faults that ran"
NOT_RUN: Final = "faults not run"

States = Mapping[int, State | None]


class Evidence(NamedTuple):
    """Whether a fault had an effect (None if that cannot be checked), and what was seen, in
    words."""

    had_effect: bool | None
    seen: str


UNCHECKED: Final = Evidence(None, "the system does not tell")


def row(fault: str, targets: Any, began_ns: int, evidence: Evidence) -> dict[str, Any]:
    """Build one injected fault's row for the table of effects in a run's results: its name, its
    targets, its start in seconds, and whether it had an effect."""
    at_s = round(began_ns / 1e9, 3)
    return {"fault": fault, "targets": targets, "at_s": at_s, **evidence._asdict()}


def figures(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Turn the rows that say whether each fault had an effect into entries for a run's statistics
    (`Verdict.figures`): a summary, the rows themselves, and a list of the faults without effect."""
    if not rows:
        return {}
    found = [each["had_effect"] for each in rows]
    summary = f"{found.count(True)} of {len(found)} had an effect"
    if None in found:
        summary += f", {found.count(None)} could not be checked"
    missed = [
        f"{described(each['fault'], each['targets'])} at {each['at_s']:g} s: {each['seen']}"
        for each in rows
        if each["had_effect"] is False
    ]
    ran = ", ".join(dict.fromkeys(each["fault"] for each in rows))
    entries = {SUMMARY: summary, RAN: ran, EFFECTS: list(rows)}
    return entries | ({NO_EFFECT: missed} if missed else {})


def named(nodes: Iterable[int]) -> str:
    """Name some nodes in words, such as `node 1`, `nodes 1, 2` or `no node`."""
    numbers = list(map(str, nodes))
    return f"node{'s' * (len(numbers) > 1)} {', '.join(numbers)}" if numbers else "no node"


def on_nodes(hit: Sequence[int], seen: str, otherwise: str) -> Evidence:
    """Return evidence that a fault had an effect if `hit` lists any node, and else that it had
    none.

    The description is `seen`, with the nodes in place of `{}`, or else `otherwise`.
    """
    return Evidence(True, seen.format(named(hit))) if hit else Evidence(False, otherwise)


def states(system: System, nodes: Iterable[int]) -> States:
    """Return the state of each node's processes, or None for a node if the adapter cannot tell."""
    state = getattr(system, "process_state", lambda node: None)
    return {node: state(node) for node in nodes}


def of_kill(before: States, after: States) -> Evidence:
    """Decide whether killing some nodes had an effect, given the states of their processes before
    and after. It had if some of them were up before, and all are down now."""
    if None in (*before.values(), *after.values()):
        return UNCHECKED
    if left := [node for node, state in after.items() if state != "down"]:
        return Evidence(False, f"processes of {named(left)} were still there")
    hit = [node for node, state in before.items() if state != "down"]
    return on_nodes(hit, "all processes of {} ended", f"{named(before)}: down already")


def of_pause(before: States, after: States) -> Evidence:
    """Decide whether pausing some nodes had an effect, given the states of their processes before
    and after. It had if some of them were up before, and none is running now."""
    if None in (*before.values(), *after.values()):
        return UNCHECKED
    if left := [node for node, state in after.items() if state == "running"]:
        return Evidence(False, f"processes of {named(left)} were running during the pause")
    hit = [node for node, state in before.items() if state != "down"]
    return on_nodes(hit, "all processes of {} stopped", f"{named(before)}: down already")


def of_both(one: Evidence, other: Evidence) -> Evidence:
    """Combine the evidence for a fault that does two things, such as pausing nodes and then killing
    them. The fault had an effect only if both did."""
    for wanted in (False, None):
        if found := [each for each in (one, other) if each.had_effect is wanted]:
            return found[0]
    return Evidence(True, f"{one.seen}; {other.seen}")


def despite_writes(evidence: Evidence, writes: int) -> Evidence:
    """Return "no effect" instead of `evidence` if clients completed any `writes` while a fault
    should have kept all nodes from running.

    Such writes show that the fault killed or paused only some of the processes that really serve
    the clients.
    """
    if not writes:
        return evidence
    return Evidence(False, f"clients began and completed {writes} writes while no node should run")
