"""Runs sequences against both systems, and reports what differs."""

import reprlib
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, ClosedError, Step, System, Transcript
from tests.interop.comparison.differences import Entry, between, title
from tests.interop.comparison.normalization import Normalizer

AT_ONCE = 8
PAST_MS = 600_000
_short = reprlib.Repr()
_short.maxlevel = _short.maxdict = _short.maxlist = 20
_short.maxstring = _short.maxother = 60


class Family(NamedTuple):
    """Sequences about one subject. They take turns with the seeds."""

    name: str
    sequences: Sequence[Callable[[Random, Client], None]]
    apis: Sequence[ApiKey]
    """A full run has to compare every version of these."""
    seeds: int
    alone: bool = False
    """Its sequences read or change the whole cluster, so no other may run meanwhile."""


class Played(NamedTuple):
    """A sequence on one system."""

    steps: list[Step]
    failure: str = ""


@dataclass
class Report:
    entries: list[Entry]
    sequences: Counter[str] = field(default_factory=Counter)
    sent: Counter[tuple[ApiKey, int]] = field(default_factory=Counter)
    occurred: Counter[Entry] = field(default_factory=Counter)
    unlisted: dict[str, list[str]] = field(default_factory=dict)
    """For each kind of difference, its occurrences with the requests that led to them."""

    def add(self, family: str, seed: int, kafka: Played, quorate: Played) -> None:
        """Compare up to the first unlisted difference: later ones may follow from it."""
        self.sequences[family] += 1
        history = [f"--family {family} --seed {seed}"]
        for theirs, ours in zip(kafka.steps, quorate.steps, strict=False):
            history.append(f"{title(ours.api)} {ours.version} {_short.repr(ours.request)}")
            self.sent[ours.api, ours.version] += 1
            if kinds := self._unlisted(theirs, ours):
                history += [f"Kafka:   {theirs.response}", f"quorate: {ours.response}"]
                break
        else:
            kinds = _failures(family, kafka, quorate)
            history += [kafka.failure, quorate.failure]
        for kind in kinds:
            self.unlisted.setdefault(kind, []).append("\n    ".join(history))

    def _unlisted(self, kafka: Step, quorate: Step) -> set[str]:
        if (kafka.api, kafka.version) != (quorate.api, quorate.version):
            return {f"the sequence sent {title(kafka.api)} to Kafka, {title(quorate.api)} to us"}
        kinds = set()
        for found in between(kafka, quorate):
            entries = [each for each in self.entries if each.covers(found)]
            self.occurred.update(entries)
            if not entries:
                values = f"Kafka {found.kafka[:60]}, quorate {found.quorate[:60]}"
                when = "".join(f" ({each})" for each in found.situations)
                kinds.add(f"{title(found.api)} {found.field}: {values}{when}")
        return kinds

    def never_sent(self, versions: dict[ApiKey, range], apis: Iterable[ApiKey]) -> list[str]:
        return [
            f"{title(api)} {version}"
            for api in sorted(apis)
            for version in versions[api]
            if not self.sent[api, version]
        ]


def _failures(family: str, kafka: Played, quorate: Played) -> set[str]:
    if failure := kafka.failure or quorate.failure:
        return {f"a sequence of {family} failed: {failure.splitlines()[-1][:100]}"}
    if len(kafka.steps) != len(quorate.steps):
        return {f"a sequence of {family} ended earlier on one system"}
    return set() if kafka.steps else {f"a sequence of {family} compared nothing"}


def play(family: Family, seed: int, system: System, run: str, past_ms: int) -> Played:
    """Run one sequence. `run` keeps its names apart from those of earlier runs."""
    transcript = Transcript(
        system,
        f"{run}-{family.name}-{seed}-",
        past_ms,
        Random(f"versions {family.name} {seed}"),
        Normalizer(system.first_epoch, has_elections=len(system.replicas) > 1),
    )
    sequence = family.sequences[seed % len(family.sequences)]
    try:
        with suppress(ClosedError):
            sequence(Random(f"{family.name} {seed}"), Client(transcript))
        if transcript.topics:
            Client(transcript).ask(
                ApiKey.DELETE_TOPICS, 5, topic_names=transcript.topics, timeout=30_000
            )
    except Exception:
        return Played(transcript.steps, f"on {system.name}: {traceback.format_exc()}")
    finally:
        for client in transcript.clients:
            client.close()
    return Played(transcript.steps)


def compare(
    family: Family, seeds: Iterable[int], systems: Sequence[System], run: str, report: Report
) -> None:
    """Add the sequences of these seeds to the report. Kafka is the first system."""
    past_ms = time.time_ns() // 1_000_000 - PAST_MS

    def on_both(seed: int) -> tuple[int, Played, Played]:
        kafka, quorate = (play(family, seed, each, run, past_ms) for each in systems)
        return seed, kafka, quorate

    with ThreadPoolExecutor(1 if family.alone else AT_ONCE) as threads:
        for played in threads.map(on_both, seeds):
            report.add(family.name, *played)
