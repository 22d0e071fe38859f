"""Restores a drawn life of a source to drawn times, and checks the result against the model.

python -m tests.partitions.clients.copy.restores.simulation [SEEDS [FIRST]]

With one seed, it prints each step and each message.
"""

import gc
import sys
from collections import Counter
from dataclasses import dataclass, field, replace
from itertools import count, pairwise
from random import Random
from unittest.mock import AsyncMock, patch

from metadata.input.dates import iso
from partitions.clients.copy import copier
from partitions.clients.copy.backup import encryption
from partitions.clients.copy.backup.planned_findings import NoRecords
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.cluster import describing, schemas
from partitions.clients.copy.cluster import source as cluster_source
from partitions.clients.copy.findings import FindingKind, cure_text
from partitions.clients.copy.model import CopyRefused
from partitions.clients.kafka import TopicPartition, configs, offsets, topics
from partitions.clients.kafka.groups import progress
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.resets import Goal
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.clients.tools.admin import group_resets
from partitions.clients.tools.admin.topic_partitions import PartitionSelection
from partitions.testing import network
from partitions.testing.logs import quiet_logs
from partitions.testing.reading import visible
from raftlog.testing import reactor
from tests.kits.clients.copies import SECOND_US, Site, secret
from tests.kits.clients.copy_stories import ACLS_ON
from tests.partitions.clients.copy.restores.model import SCHEMAS, Expectation, is_compacted
from tests.partitions.clients.copy.restores.source import (
    GROUPS,
    HOUR_MS,
    NAMES,
    PASSPHRASE,
    SHARE,
    Source,
    clean,
    skip_time,
)

RESTORES = 3
ADVICE_MAX = 12
"""An operator gives up on a topic after this many further restores."""
BROKERS = {
    "log.retention.check.interval.ms": str(HOUR_MS),
    "log.cleaner.backoff.ms": str(HOUR_MS),
    "transaction.max.timeout.ms": str(2**31 - 1),
    "producer.id.expiration.ms": str(2**31 - 1),
    "transactional.id.expiration.ms": str(2**31 - 1),
    "offsets.retention.minutes": "1000000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
ROUTINE = {
    FindingKind.SCHEMA_ADDED,
    FindingKind.BACKUP_ENDS,
    FindingKind.BACKUP_BEGINS,
    FindingKind.COUNTS_RESTART,
    FindingKind.COMPACTED,
}
ROUTINE |= {
    FindingKind.ACL_REVOKED,
    FindingKind.USER_REVOKED,
    FindingKind.ENTRY_CHANGED,
    FindingKind.NOT_SELECTED,
    FindingKind.AS_OF,
}
"""The notices that a life without accidents may get."""
GROUP = configs.ConfigOwnerType.GROUP
SHARE_RESET = "share.auto.offset.reset"


@dataclass(frozen=True)
class Command:
    time_ms: int | None
    all_records: bool
    topics: tuple = ()
    settings: tuple = ()


@dataclass
class Restored:
    name: str
    source_id: str
    partitions: int
    records: set = field(default_factory=set)


@dataclass
class Outcome:
    command: Command
    findings: list
    topics: dict = field(default_factory=dict)
    """By their names in the source."""
    is_refused: bool = False

    def about(self, name):
        names = name, self.topics[name].name if name in self.topics else name
        return [each for each in self.findings if each.subject in names]

    def records(self, topic):
        restored = self.topics.get(topic.name)
        return restored.records if restored and restored.source_id == topic.id else set()


class Run:
    def __init__(self, seed, is_verbose=False):
        self.random = Random(f"restores/{seed}")
        self.site = Site(seed, settings=BROKERS | ACLS_ON)
        self.source = Source(self.site, self.random, self.log)
        self.counts = Counter()
        self._break_chance = Random(f"breaks/{seed}").choice(network.BREAK_CHANCES)
        self._is_verbose = is_verbose
        self._numbers = count()
        self._created = []

    def log(self, *what):
        if self._is_verbose:
            print(iso(self.site.now_ms()), *what)

    async def main(self):
        await self.source.live()
        for number in range(RESTORES):
            command, expected = self._draw(is_whole=number == 0)
            await self._check(await self._restore(command), expected)
            while self._created and number < RESTORES - 1:
                await topics.delete(self.site.new, self._created.pop())
            if await self._has_registry():
                await self.site.configure(SCHEMAS, {"cleanup.policy": "delete"}, self.site.new)
                await topics.delete(self.site.new, SCHEMAS)
            await configs.alter(self.site.new, GROUP, {SHARE: {SHARE_RESET: None}})

    async def _has_registry(self):
        return any(each.name == SCHEMAS for each in (await self.site.new.metadata()).topics)

    def _draw(self, is_whole):
        random = self.random
        stored = self.site.bucket.objects
        kept = [each for key, each in self.source.points.items() if key in stored]
        pruned = [point for key, (point, _) in self.source.points.items() if key not in stored]
        covered = [each for each in self.source.moments if each.time_ms > kept[0][0].time_ms]
        listed = [moment for _, moment in kept]
        moment = random.choice(
            random.choices([covered, self.source.moments, listed, listed[-1:]], [7, 1, 1, 1])[0]
        )
        all_records = random.random() < 0.4
        expected = Expectation(moment, [each for each, _ in kept], pruned, all_records=all_records)
        views = {name: expected.about(name=name) if expected.before else expected for name in NAMES}
        names = {n for n, view in views.items() if any(n in e.names() for e in view.neighbours)}
        time_ms = None if moment is listed[-1] else moment.time_ms
        return Command(time_ms, all_records, () if is_whole else tuple(sorted(names))), expected

    async def _restore(self, command):
        """Restore, run retention and compaction, and read what is left."""
        self.log("RESTORE", command.time_ms and iso(command.time_ms), command)
        self.counts["restores"] += 1
        ever = self.source.topics_ever
        names = {
            each: f"{ever[each].name if each in ever else each}.{next(self._numbers)}"
            for each in command.topics
        }
        process = self.site.process()
        process.break_chance = self._break_chance
        try:
            done = await process.restore(
                topics=names,
                time_ms=command.time_ms,
                all_records=command.all_records,
                options=RestoreOptions(
                    settings=dict(command.settings), passphrase=secret(PASSPHRASE)
                ),
            )
        except CopyRefused as error:
            self.log("refused:", error)
            losses = [error.loss] if isinstance(error, NoRecords) else []
            return Outcome(command, losses, is_refused=True)
        assert not done.faults, done.faults
        self.counts["broken connections"] += process.breaks
        outcome = Outcome(command, done.findings)
        for each in done.findings:
            self.log("differs:" if each.is_difference else "notice:", each)
            assert all(cure_text(cure) in str(each) for cure in each.cures), "a cure is not printed"
        await clean(self.site.target)
        for topic in done.description.topics:
            if topic.name == SCHEMAS:
                continue
            self._created.append(topic.name)
            restored = Restored(topic.name, topic.id, len(topic.partitions))
            restored.records = await self._read(restored)
            outcome.topics[ever[topic.id].name] = restored
            self.log(topic.name, topic.partitions, sorted(e.position for e in restored.records))
        return outcome

    async def _read(self, restored):
        written = {e.position: e for e in self.source.topics_ever[restored.source_id].written}
        found = set()
        for number in range(restored.partitions):
            for record in await visible(self.site.new, restored.name, number, committed=False):
                own = written[number, record.offset]
                assert (own.key, own.value) == (record.key, record.value), "a record has changed"
                assert own.is_ever_committed, "an aborted record is back"
                found.add(own)
        return found

    def _advice(self, outcome, name):
        """Yield the restores that the findings about a topic suggest, also by naming two points.

        The options of a cure are added to the command that was run.
        """
        times = {iso(point.time_ms): point.time_ms for point, _ in self.source.points.values()}
        cures = self._prune_advice(outcome, name)
        for each in outcome.about(name):
            cures += [cure for cure in each.cures if cure[0] != "quorate"]
            cures += [
                ("--time", each.facts[key]) for key in ("earlier", "later") if key in each.facts
            ]
        for cure in cures:
            command, words = outcome.command, iter(cure)
            for flag in words:
                if flag == "--time":
                    command = replace(command, time_ms=times[next(words)])
                elif flag == "--topic":
                    command = replace(command, topics=(next(words).partition("=")[0],))
                elif flag == "--config":
                    setting = tuple(next(words).split("="))
                    command = replace(command, settings=(*command.settings, setting))
                else:
                    assert flag == "--all-records"
                    command = replace(command, all_records=True)
            yield command

    def _prune_advice(self, outcome, name):
        """Only the prune can name a switch to compaction whose recovery points it removes."""
        applies = outcome.command.all_records and not outcome.command.settings
        return [cure for cure in self.source.prune_advice if applies and cure[1] == name]

    async def _run(self, cure):
        """Do exactly what a printed command does."""
        _, noun, verb, name, *rest = cure
        if (noun, verb) == ("topic", "alter"):
            settings = dict(
                value.split("=") for flag, value in pairwise(rest) if flag == "--config"
            )
            await self.site.configure(name, settings, self.site.new)
        elif (noun, verb) == ("config", "set"):
            await configs.alter(self.site.new, GROUP, {rest[1]: dict([name.split("=")])})
        else:
            assert (noun, verb) == ("group", "reset-offsets") and "--to-earliest" in rest
            await group_resets.reset(
                self.site.new, name, _partitions_in(cure), Goal("earliest"), "--execute" in rest
            )

    # --- checks

    async def _check(self, outcome, overall):
        if self.source.is_calm and overall.before:
            self._check_silence(outcome, overall)
        self._check_access(outcome, overall)
        await self._check_schemas(outcome, overall)
        await self._reset_groups(outcome, overall)
        for topic in overall.moment.topics.values():
            if self._is_dropped_on_request(outcome, overall, topic):
                continue
            expected = overall.about(name=topic.name)
            self._check_identity(outcome, expected, topic)
            self._check_end(outcome, expected, topic)
            await self._check_records(outcome, expected, topic)
            await self._check_other_topics(outcome, expected, topic)
            for group in GROUPS:
                await self._check_group(outcome, expected, topic, group)
        await self._check_next_days(outcome, overall)

    def _check_silence(self, outcome, overall):
        self.counts["restores without accidents"] += 1
        # The source's cleaner also runs by itself, and then a full backup has fewer records.
        routine = ROUTINE | ({FindingKind.OLDER_COPY} if overall.has_older_records() else set())
        # Once a prune has removed an excluded topic, the offsets of its groups are really lost.
        is_dropped = any(not overall.about(name=name).before for name in overall.before.left_out)
        unusual = [
            str(each)
            for each in outcome.findings
            if not (is_dropped and each.kind is FindingKind.GROUP_STARTED)
            if each.is_difference or not (each.kind in routine or each.subject.startswith("debug-"))
        ]
        assert not unusual and not outcome.is_refused, f"false alarm: {unusual}"

    def _check_access(self, outcome, expected):
        if outcome.command.topics or outcome.is_refused or len(expected.neighbours) < 2:
            return
        before, after = [self.source.points[each.key][1].access for each in expected.neighbours]
        kinds = FindingKind.ACL_REVOKED, FindingKind.USER_REVOKED
        named = [each.subject.split() for each in outcome.findings if each.kind in kinds]
        found = {name for name in before | after if any(name in words for words in named)}
        assert found == before - after, f"access is back in silence: {before - after}, not {found}"
        self.counts["revoked access"] += len(found)

    async def _check_schemas(self, outcome, expected):
        if outcome.is_refused:
            return
        wanted = {(each.subject, each.version, each.id) for each in expected.schemas()}
        if outcome.command.topics:
            # A topic that was deleted between the points gets the schemas of the earlier one.
            present = {topic.id for topic in expected.moment.topics.values()}
            kept = present.intersection(expected.neighbours[-1].topics)
            names = {f"{n}-value": t.name for n, t in outcome.topics.items() if t.source_id in kept}
            wanted = {(f"{names[s]}-value", *rest) for s, *rest in wanted if s in names}
        found = set()
        if await self._has_registry():
            subjects = (await schemas.read_registry(self.site.new)).subjects.values()
            found = {(v.subject, v.number, v.schema.id) for own in subjects for v in own.values()}
        assert wanted <= found, f"schemas are missing: {wanted - found}"
        self.counts["schemas"] += len(wanted)
        if expected.before and not outcome.command.topics:
            earlier = self.source.points[expected.before.key][1].schemas
            newest = max([each.id for each in earlier], default=0)
            back = {id for _, _, id in found if id <= newest} - {each.id for each in earlier}
            assert not back, f"deleted schemas are back: {back}"

    def _is_dropped_on_request(self, outcome, overall, topic):
        """A notice is enough for a left-out topic, unless `--topic` dropped it from the backup."""
        leaving = [each for each in overall.neighbours if topic.name in each.left_out]
        if not leaving or topic.name in outcome.topics:
            return False
        self.counts["left-out topics"] += 1
        before = overall.about(name=topic.name).before
        if leaving[0].is_mistake and before and topic.id in before.topics:
            return False
        if not outcome.command.topics and not outcome.is_refused:
            assert outcome.about(topic.name), f"a topic is left out in silence: {topic.name}"
        return True

    def _check_identity(self, outcome, expected, topic):
        restored = outcome.topics.get(topic.name)
        is_saved = any(topic.id in each.topics for each in expected.neighbours)
        if restored and restored.source_id != topic.id and is_saved:
            self.counts["deleted topics"] += 1
            assert any(
                each.is_difference and ("--topic", topic.id) in each.cures
                for each in outcome.about(topic.name)
            ), f"a deleted topic is back: {topic.name}"

    def _check_end(self, outcome, expected, topic):
        found = outcome.records(topic)
        late = {e for e in found - {*topic.written} if e.timestamp > expected.moment.time_ms}
        assert not late, f"later records are back: {topic.name} {late}"
        if (
            found
            and expected.is_listed
            and outcome.command.time_ms
            and not outcome.command.all_records
        ):
            surplus = {each.position for each in found} - expected.before.records[topic.id]
            assert not surplus, f"a listed time gives more than its point: {topic.name} {surplus}"

    async def _check_records(self, outcome, expected, topic):
        """Each record is there, or the advice about its topic leads to it."""
        self.counts["records"] += len(expected.records(topic))
        missing = expected.missing(topic, outcome.records(topic))
        if not missing:
            return
        seen = [p.settings(topic) for p, _ in self.source.points.values() if topic.id in p.topics]
        # What compaction removes may be a mere notice, because it may be intended.
        said = [
            each for each in outcome.about(topic.name) if each.is_difference or outcome.is_refused
        ]
        if any(map(is_compacted, seen)):
            said += outcome.about(topic.name) + self._prune_advice(outcome, topic.name)
        assert said, f"records are missing in silence: {topic.name} {missing}"
        waiting = list(self._advice(outcome, topic.name))
        tried = set()
        while missing and waiting and len(tried) < ADVICE_MAX:
            command = waiting.pop(0)
            if len(command.topics) != 1:
                command = replace(command, topics=(topic.name,))
            if command not in tried:
                tried.add(command)
                again = await self._restore(command)
                missing &= expected.missing(topic, again.records(topic))
                waiting += self._advice(again, topic.name)
        assert not missing, f"no advice leads to the records: {topic.name} {missing}"
        self.counts["topics recovered by advice"] += 1

    async def _check_other_topics(self, outcome, expected, topic):
        """A setting that is advised for one topic costs no other topic its records."""
        for command in self._advice(outcome, topic.name):
            names = command.topics or tuple(outcome.topics)
            if not command.settings or len(names) == 1:
                continue
            again = await self._restore(replace(command, topics=names))
            for other in expected.moment.topics.values():
                lost = expected.missing(other, again.records(other)) & outcome.records(other)
                assert other is topic or not lost, f"advice harms another topic: {other.name}"

    async def _check_group(self, outcome, expected, topic, group):
        unfinished = {
            e.position for e in expected.unfinished(topic, group) & outcome.records(topic)
        }
        if not unfinished:
            return
        self.counts["groups"] += 1
        restored = outcome.topics[topic.name]
        skipped = unfinished - await self._read_on(group, restored)
        assert not skipped, f"a group skips records: {group} in {topic.name} {skipped}"

    async def _reset_groups(self, outcome, expected):
        """Run the advice of differences. A notice only counts for a consumer group that is new."""
        by_name = {each.name: each.source_id for each in outcome.topics.values()}
        for finding in outcome.findings:
            group = finding.subject
            if group not in GROUPS or not finding.cures:
                continue
            if (
                finding.is_difference
                or not expected.before
                or (group != SHARE and expected.is_new(group))
            ):
                self.counts["groups reset by advice"] += 1
                await self._run(finding.cures[0])
            for name, numbers in _partitions_in(finding.cures[0]):
                topic = self.source.topics_ever[by_name[name]]
                view = expected.about(name=topic.name)
                for number in numbers or range(outcome.topics[topic.name].partitions):
                    assert view.may_skip(topic, group, number), f"advice resets too much: {finding}"

    async def _read_on(self, group, restored):
        """Return the positions that a group reads. Without an offset, it starts at the end."""
        if group != SHARE:
            asked = [TopicPartition(restored.name, n) for n in range(restored.partitions)]
            told = await offsets.committed(self.site.new, group, asked)
            starts = {at: each.offset for at, each in told.items() if each.offset >= 0}
            return {
                each.position
                for each in restored.records
                if each.offset >= starts.get((restored.name, each.partition), float("inf"))
            }
        member = f"member-{next(self._numbers)}"
        consumer = ShareConsumer(self.site.new, group, member, restored.name, lambda error: None)
        found = set()
        empty_fetches = 0
        while empty_fetches < 2:
            messages = await consumer.fetch(500, 0.05)
            found |= {(each.source.partition, each.record.offset) for each in messages}
            # The first fetches of a new group are empty, until its start offsets are stored.
            begun = await progress.positions(self.site.new, group, GroupProtocol.SHARE)
            empty_fetches += not messages and any(at.topic == restored.name for at in begun)
        await consumer.close()
        return found

    async def _check_next_days(self, outcome, overall):
        """Retention goes on to keep what it would have kept in the source."""
        lasting = [
            topic
            for topic in overall.moment.topics.values()
            if outcome.records(topic) and not is_compacted(topic.settings)
            if any(
                topic.id in each.topics and topic.settings.items() <= each.settings(topic).items()
                for each in overall.about(name=topic.name).neighbours
            )
        ]
        if not lasting:
            return
        for each in outcome.findings:
            if each.is_difference and each.kind is FindingKind.DELETES_SOONER:
                await self._run(each.cures[0])
        skip_time(self.random.choice([20, 90]) * HOUR_MS)
        await clean(self.site.target)
        for topic in lasting:
            lost = outcome.records(topic) - await self._read(outcome.topics[topic.name])
            if (kept_ms := int(topic.settings["retention.ms"])) >= 0:
                lost = {each for each in lost if each.timestamp + kept_ms > self.site.now_ms()}
            if topic.settings["retention.bytes"] == "-1":
                assert not lost, f"a former retention deletes records: {topic.name} {lost}"


def _partitions_in(cure):
    values = [value.partition(":") for flag, value in pairwise(cure) if flag == "--topic"]
    return [
        PartitionSelection(name, tuple(map(int, filter(None, numbers.split(",")))))
        for name, _, numbers in values
    ]


def run_seed(seed, is_verbose=False):
    """Return how much was checked. Reads are small, so that a few batches are a backlog."""
    with (
        quiet_logs(),
        patch.object(reactor, "EPOCH_MS", reactor.EPOCH_MS),
        patch.object(network, "EPOCH_MS", network.EPOCH_MS),
        patch.object(cluster_source, "PARTITION_BYTES", 200),
        patch.object(copier, "READ_BYTES", 70 if seed % 3 == 0 else 2000),
        patch.object(copier, "COPY_S", 0),
        patch.object(encryption, "COST", {"n": 2, "r": 1, "p": 1}),
        # No life has cluster-wide settings, and describing them takes a sixth of the time.
        patch.object(describing, "cluster_settings", AsyncMock(return_value={})),
    ):
        run = Run(seed, is_verbose)
        run.site.run(run.main(), limit_us=600 * SECOND_US)
        return run.counts


def main(seeds=300, first=0):
    counts = Counter()
    failures = 0
    gc.freeze()
    gc.set_threshold(50_000)
    for seed in range(first, first + seeds):
        try:
            counts += run_seed(seed, is_verbose=seeds == 1)
        except Exception as error:
            if seeds == 1:
                raise
            failures += 1
            print(f"seed {seed}: {error!r}"[:300], flush=True)
    print(f"{seeds - failures} of {seeds} seeds have passed, and checked {dict(counts)}")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
