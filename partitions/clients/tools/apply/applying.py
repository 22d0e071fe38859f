"""Carries out `quorate apply`: creates and changes topics, group settings and schemas until a
cluster matches what a file declares, and verifies the result."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from itertools import count, groupby
from operator import attrgetter
from typing import Final

from partitions.clients.copy.findings import CopyOutcome, sentences
from partitions.clients.kafka import Client
from partitions.clients.tools.admin.cluster_description import metadata
from partitions.clients.tools.admin.connecting import complete, connected, greet, waiting_for
from partitions.clients.tools.apply.declarations import ApplyStep, Declarations, Difference, at
from partitions.clients.tools.apply.overlapping import for_all
from partitions.clients.tools.apply.schemas import SchemaComparison
from partitions.clients.tools.apply.topics import POLL_S, TopicComparison
from partitions.clients.tools.errors import TimedOut
from partitions.clients.tools.notices import ProgressReporter, note, waiting
from partitions.clients.tools.outcomes import require_whole
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.target import Target
from raftlog.time_slices import slices

RETAKE_S: Final = 1.0
RETAKES_MAX: Final = 3
WAIT_S: Final = 60.0
STEPS_AT_ONCE: Final = 64


def apply_declarations(
    target: Target,
    declared: Declarations,
    on_change: Callable[[Difference], object],
    *,
    dry_run: bool = False,
    wait_s: float = WAIT_S,
) -> None:
    """Create and change topics, group settings and schemas until the cluster `target` matches
    `declared`, calling `on_change` for each change.

    Nothing is changed before all changes are validated. The call returns when the cluster shows
    them and the new partitions have leaders. If it raises Failed, calling it again makes the
    remaining changes. If a topic has too few replicas, it raises Differs after all other changes.
    """
    registry = RegistryClient(registry_of(target)) if declared.schemas else None
    with connected(target) as client:
        complete(greet(client))

        def compare() -> list[ApplyStep]:
            found = list(TopicComparison(client, declared).steps())
            if registry is not None:
                found[:0] = SchemaComparison(registry, declared.schemas).steps()
            return found

        with waiting("comparing the file with the cluster"):
            steps = compare()
        run = _Run(client, on_change, dry_run)
        run.take(steps)
        if run.changes and not dry_run:
            with waiting("waiting for the leaders of the new partitions"):
                steps = _verify(client, compare, run, wait_s)
    lacking = [f"{each.location}: {each.shortfall}" for each in steps if each.shortfall]
    require_whole(sentences(CopyOutcome.TOO_FEW_REPLICAS, lacking))


class _Run:
    """Carries out the changes that `quorate apply` has planned, and reports each change and each
    warning only once, even if it is retried."""

    def __init__(
        self, client: Client, on_change: Callable[[Difference], object], dry_run: bool
    ) -> None:
        self._client, self._on_change, self._dry_run = client, on_change, dry_run
        self.changes: set[Difference] = set()
        """The changes already reported to the user. They are stored without the old value, which a
        concurrent `quorate apply` may alter, so that a retried change is recognized."""
        self._warnings: set[str] = set()

    def take(self, steps: Sequence[ApplyStep]) -> None:
        progress, counter = ProgressReporter("steps"), count(1)

        def on_taken() -> None:
            progress.look(next(counter), f", of {len(steps)}")

        for stage, own in groupby(steps, attrgetter("stage")):
            for some in slices(list(own), STEPS_AT_ONCE if stage else 1):
                self._take_together(some, on_taken)

    def _take_together(self, steps: Sequence[ApplyStep], on_taken: Callable[[], None]) -> None:
        """Take the steps of each location in their order, and report all that have succeeded."""
        by_location: dict[str, list[int]] = {}
        for number, step in enumerate(steps):
            by_location.setdefault(step.location, []).append(number)
        begun, taken = set[int](), set[int]()

        async def take_in_order(location: str) -> None:
            for number in [each for each in by_location[location] if each not in taken]:
                if (take := steps[number].take) is not None and not self._dry_run:
                    begun.add(number)
                    await _take(take, location)
                taken.add(number)
                on_taken()

        text = f"applying {len(by_location)} declarations"
        takes = "a majority of the voters, and a quota may delay it"
        is_one = len(by_location) == 1  # whose operation reports its own waits
        try:
            with nullcontext() if is_one else waiting_for(text, takes):
                complete(for_all(self._client, by_location, take_in_order))
        except KeyboardInterrupt:
            _warn_of_unfinished([steps[number] for number in sorted(begun - taken)])
            raise
        finally:
            for number in sorted(taken):
                self._report(steps[number])

    def _report(self, step: ApplyStep) -> None:
        if step.warning and step.warning not in self._warnings:
            self._warnings.add(step.warning)
            note(f"quorate: warning: {step.location}: {step.warning}")
        for each in step.differences:
            if (change := each._replace(before=None)) not in self.changes:
                self.changes.add(change)
                self._on_change(each)


def _warn_of_unfinished(steps: Sequence[ApplyStep]) -> None:
    """Name what these steps change, because brokers carry out requests that they have received."""
    names = dict.fromkeys(f"{each.kind} {each.name}" for step in steps for each in step.differences)
    if names:
        note(f"quorate: interrupted; these may have been changed too: {', '.join(names)}")


async def _take(take: Callable[[], Awaitable[object]], location: str) -> None:
    with at(location):
        await take()


def _verify(
    client: Client, compare: Callable[[], list[ApplyStep]], run: _Run, wait_s: float
) -> list[ApplyStep]:
    """Wait until the cluster matches the file of `quorate apply`, and the new partitions have
    leaders. Return the steps of the differences that cannot be removed.

    A difference may remain because a broker lags, or because a concurrent `quorate apply` with
    another file has, say, created a topic with fewer partitions. A difference that does not go away
    by itself after a while is applied again.
    """
    now_s = client.network.now_s
    deadline, taken_s, retakes = now_s() + wait_s, now_s(), 0
    while True:
        steps = compare()
        grown = {each.name for each in run.changes if each.change in ("create", "grow")}
        missing = [f"{each.location} still differs" for each in steps if each.take]
        if missing and retakes < RETAKES_MAX and now_s() >= taken_s + RETAKE_S:
            run.take(steps)
            taken_s, retakes = now_s(), retakes + 1
            continue
        missing += [
            f"a partition of {topic.name} has no leader"
            for topic in complete(metadata(client)).topics
            if topic.name in grown and any(each.leader_id < 0 for each in topic.partitions)
        ]
        if not missing:
            run.take(steps)  # Only warnings are left.
            return steps
        if now_s() >= deadline:
            raise TimedOut(f"the changes were accepted, but after {wait_s:g} s {missing[0]}")
        complete(client.network.sleep(POLL_S))
