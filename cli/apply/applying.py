"""Takes the steps that a cluster lacks, and checks the result."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from cli.apply.declarations import Declarations, Difference, Step, at
from cli.apply.schemas import SchemaComparison
from cli.apply.topics import TopicComparison
from cli.errors import Failed, TimedOut
from cli.kafka.cluster_description import metadata
from cli.kafka.connecting import complete, connected, greet
from cli.schemas.client import RegistryClient
from cli.schemas.connecting import registry_of
from cli.target import Target
from cli.terminal.output import note
from cli.terminal.progress import Progress, waiting
from partitions.client import Client

POLL_S: Final = 0.1
WAIT_S: Final = 60.0


def apply_declarations(
    target: Target,
    declared: Declarations,
    on_change: Callable[[Difference], object],
    *,
    dry_run: bool = False,
    wait_s: float = WAIT_S,
) -> None:
    """Nothing changes before all steps are validated. Returns when the cluster shows the changes,
    and the new partitions have leaders. Raises Failed; a repetition takes the remaining steps."""
    registry = RegistryClient(registry_of(target)) if declared.schemas else None
    with connected(target) as client:
        complete(greet(client))

        def compare() -> list[Step]:
            found = list(TopicComparison(client, declared).steps())
            if registry is not None:
                found[:0] = SchemaComparison(registry, declared.schemas).steps()
            return found

        with waiting("comparing the file with the cluster"):
            steps = compare()
        progress, changes = Progress("steps"), []
        for number, step in enumerate(steps):
            progress.look(number, f", of {len(steps)}")
            if step.take is None:
                _warn(step)
                continue
            if not dry_run:
                _take(step.take, step, compare)
            for each in step.differences:
                changes.append(each)
                on_change(each)
        if changes and not dry_run:
            grown = {each.name for each in changes if each.change in ("create", "grow")}
            with waiting("waiting for the leaders of the new partitions"):
                _verify(client, compare, grown, wait_s)


def _warn(step: Step) -> None:
    for each in step.differences:
        moves = each.change == "move"
        why = "`quorate topic reassign` changes that" if moves else "none can be removed"
        note(
            f"quorate: warning: {step.place}: the number of {each.setting} of {each.name} stays "
            f"{each.before}, not {each.after}: {why}"
        )


def _take(take: Callable[[], object], step: Step, compare: Callable[[], list[Step]]) -> None:
    try:
        with at(step.place):
            take()
    except Failed:
        # Only growing is refused when another run of the same file was quicker.
        first = step.differences[0]
        if first.change != "grow" or any(first in each.differences for each in compare()):
            raise


def _verify(
    client: Client, compare: Callable[[], list[Step]], grown: Collection[str], wait_s: float
) -> None:
    deadline = client.network.now_s() + wait_s
    while True:
        missing = [f"{each.place} still differs" for each in compare() if each.take]
        missing += [
            f"a partition of {topic.name} has no leader"
            for topic in complete(metadata(client)).topics
            if topic.name in grown and any(each.leader_id < 0 for each in topic.partitions)
        ]
        if not missing:
            return
        if client.network.now_s() >= deadline:
            raise TimedOut(f"the changes were accepted, but after {wait_s:g} s {missing[0]}")
        complete(client.network.sleep(POLL_S))
