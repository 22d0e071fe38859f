"""Writers and prunes on one bucket, with wrong clocks, pauses, crashes and requests that land late.

    python -m tests.partitions.clients.copy.backup.races [SEEDS [FIRST]]

The source is a model, so that a seed has many cycles. Each step runs one process up to its next
request, and every change of the bucket is checked.
"""

import sys
from collections import Counter
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random
from types import coroutine
from unittest.mock import patch

from partitions.clients.copy.backup import layout, pruning, verification
from partitions.clients.copy.backup.decisions import Decisions
from partitions.clients.copy.backup.files import StoreBackup
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter
from partitions.clients.copy.model import (
    BackupMissing,
    ClusterDescription,
    CopyChunk,
    CopyFaultCause,
    CopyFaultKind,
    CopyUnavailable,
    OffsetSpan,
    SourceTopic,
)
from partitions.clients.copy.phases import Phase
from partitions.object_stores.seam import (
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreUnavailable,
)

STEPS, STEP_MS, EPOCH_MS, DAY_MS = 4000, 1000, 1_800_000_000_000, 86_400_000
PAGE_OBJECTS = 20


@coroutine
def pause(steps):
    yield steps


class Process:
    """It is the network, the object store and the source of one command."""

    passes, offsets_partitions = None, ()
    """The source has no transactions."""

    def __init__(self, world):
        self.phase = Phase()
        self.world, self.random = world, world.random
        self.clock_error_ms = self.random.choice([0, 0, DAY_MS, -DAY_MS, 400 * DAY_MS])
        self.repository = Repository(self, self)

    def now_s(self):
        return self.world.step * STEP_MS / 1000

    def wall_ms(self):
        return self.world.wall_ms() + self.clock_error_ms

    async def sleep(self, seconds):
        await pause(1)

    async def gather(self, works):
        """All begin at once, and then each runs to its end in turn."""
        results = {}

        def advance(work):
            try:
                return work.send(None)
            except StopIteration as end:
                results[work] = end.value

        try:
            for work, steps in [(work, advance(work)) for work in works]:
                while work not in results:
                    await pause(steps)
                    steps = advance(work)
            return [results[work] for work in works]
        finally:
            for work in works:
                work.close()

    async def _hesitate(self, chance):
        is_long = self.world.is_stormy and self.random.random() < chance
        await pause(self.random.randrange(self.random.choice([40, 300])) if is_long else 1)

    async def _change(self, effect, chance):
        await self._hesitate(chance)
        if self.world.is_stormy and self.random.random() < 0.02:
            self.world.start(self._late(effect))
            raise ObjectStoreUnavailable("it has timed out")
        effect()

    async def _late(self, effect):
        await pause(self.random.randrange(500))
        effect()

    async def put(self, key, data):
        await self._change(partial(self.world.put, key, data), 0.2 if key.endswith(".gz") else 0.02)

    async def delete(self, keys):
        await self._change(partial(self.world.delete, keys), 0.05)

    async def get(self, key, length):
        await self._hesitate(0.005)
        if key not in self.world.objects:
            raise ObjectMissing(f"the object {key} does not exist")
        return self.world.objects[key][0][:length]

    async def list(self, folder, after):
        await self._hesitate(0.02)
        objects = self.world.objects
        keys = sorted([key for key in objects if key > after and key.startswith(f"{folder}/")])
        page = [
            ObjectInfo(key, len(objects[key][0]), objects[key][1]) for key in keys[:PAGE_OBJECTS]
        ]
        return ObjectListing(tuple(page), len(keys) > len(page))

    async def folders(self, folder):
        await pause(1)
        below = [key[len(folder) + 1 :] for key in self.world.objects if key.startswith(folder)]
        return tuple(sorted({rest.partition("/")[0] for rest in below}))

    async def cluster_id(self):
        return "model"

    async def store(self):
        return StoreBackup(b"%d" % (self.world.step // 700), has_failed=self.random.random() < 0.3)

    def expect(self, groups):
        assert not groups

    async def describe(self):
        topics = [
            SourceTopic(
                id=id, name=id, replication_factor=1, settings={}, inherited={}, partitions=[span]
            )
            for id, span in self.world.topics.items()
        ]
        return ClusterDescription(cluster_id="model", taken_ms=self.wall_ms(), topics=topics)

    async def measure_bytes(self, wanted):
        return {}

    async def with_hidden(self, description, saved):
        return description

    async def hidden(self, names):
        return []

    async def check(self, positions, read_back):
        return {}

    async def read(self, wanted, bytes_max):
        found = {}
        for place, (position, end) in wanted.items():
            span, at = self.world.topics.get(place.topic_id), position.offset
            if span is None:
                found[place] = CopyFaultCause(CopyFaultKind.UNAVAILABLE, at, end, "it is deleted")
            elif at < span.start:
                kind = self.random.choice([CopyFaultKind.OVERTAKEN, CopyFaultKind.PURGED])
                found[place] = CopyFaultCause(kind, at, span.start, "it is trimmed")
            else:
                found[place] = CopyChunk(
                    at, max(at, min(end, at + self.random.randint(2, 9))), b"records"
                )
        return found

    def writer(self, is_full=False):
        target = BackupTarget(self.repository, store=self.store, is_full=is_full)
        return BackupWriter(self, target, cluster_id=self.cluster_id, network=self)


class World:
    def __init__(self, seed):
        self.random = Random(f"races/{seed}")
        self.step, self.is_stormy, self.counts = 0, True, Counter()
        self.objects, self.points, self.segments, self.oldest = {}, {}, {}, ""
        self.ids = (f"{number:032x}" for number in count())
        self.topics = {next(self.ids): OffsetSpan(0, 3) for _ in range(2)}
        self.promised_ends, self.replaced = {}, set()
        """The newest point reaches these ends, and needs none of these folders."""
        self.waiting = {}

    def wall_ms(self):
        return EPOCH_MS + self.step * STEP_MS

    # --- the bucket, and what is true at every moment

    def put(self, key, data):
        self.objects[key] = data, self.wall_ms()
        if layout.is_decision(key):
            self.oldest = max(self.oldest, layout.decode(key, data, Decisions).oldest_point)
        elif segment := layout.segment_of(ObjectInfo(key, 0, 0)):
            self.segments[key] = [(*layout.owner_of(key)[:2], at) for at in range(*segment[:2])]
        elif layout.is_point(key):
            self.points[key] = layout.decode_point(key, data)
            self.check()

    def delete(self, keys):
        for key in keys:
            self.counts["removed segments"] += key in self.segments
            for each in (self.objects, self.points, self.segments):
                each.pop(key, None)
        if not keys[0].startswith(layout.CYCLES):
            self.check()

    def check(self):
        present = {offset for own in self.segments.values() for offset in own}
        for key, point in self.points.items():
            if key >= self.oldest:
                assert all(file.key in self.objects for file in point.files.values()), "lost file"
                for _, place, copy, span in point.partitions():
                    needed = {(place, copy.generation, at) for at in range(span.start, span.end)}
                    assert needed <= present, "lost records"
        assert max(self.points) >= self.oldest, "no point"
        newest = {
            t.id: (copy, span) for t, _, copy, span in self.points[max(self.points)].partitions()
        }
        for id in self.promised_ends.keys() & self.topics.keys():
            assert id in newest and newest[id][1].end >= self.promised_ends[id], "stale point"
            assert (id, newest[id][0].generation) not in self.replaced, "full copy thrown away"

    # --- the processes

    async def change_source(self):
        while self.is_stormy:
            await pause(self.random.randrange(1, 30))
            id, span = self.random.choice(list(self.topics.items()))
            start = max(span.start, span.end - self.random.randrange(4, 40))
            self.topics[id] = OffsetSpan(start, span.end + self.random.randint(1, 3))
            if self.random.random() < 0.04:
                del self.topics[id]
                self.topics[next(self.ids)] = OffsetSpan(0, 3)

    async def write(self):
        writer = Process(self).writer(is_full=self.is_stormy and self.random.random() < 0.25)
        for _ in range(self.random.choice([1, 1, 6])):
            ends = {id: span.end for id, span in self.topics.items()}
            is_full = writer.target.is_full and self.points
            before = [*self.points[max(self.points)].partitions()] if is_full else []
            await writer.cycle()
            assert not writer.target.cycles.damage, f"false alarm: {writer.target.cycles.damage}"
            self.counts["rounds"] += 1
            self.promised_ends |= {id: max(ends[id], self.promised_ends.get(id, 0)) for id in ends}
            self.replaced |= {(topic.id, copy.generation) for topic, _, copy, _ in before}
            self.check()

    async def prune(self):
        process = Process(self)
        before_ms = self.random.choice([None, None, process.wall_ms() - 100 * STEP_MS])
        await pruning.prune(process.repository, before_ms=before_ms, keep=self.random.randint(1, 3))
        self.counts["prunes"] += 1

    async def verify(self):
        found = await verification.verify(Process(self).repository)
        assert not found.damage and CopyFaultKind.DAMAGED not in {f.kind for f in found.faults}, (
            "false alarm"
        )

    async def again_and_again(self, command):
        while self.is_stormy:
            running = command()
            try:
                with suppress(StopIteration, CopyUnavailable, BackupMissing):
                    while self.random.random() > 0.004:
                        await pause(running.send(None))
                    self.counts["crashes"] += 1
            finally:
                running.close()
            await pause(self.random.randrange(20))

    async def calm_down(self):
        """Nothing has stopped the backup, and in the end nothing needless stays."""
        for command in (self.write, self.verify):
            await command()
        await pruning.prune(Process(self).repository, before_ms=None)
        (point,) = self.points.values()
        starts = {
            (place, copy.generation): span.start for _, place, copy, span in point.partitions()
        }
        for owner in map(layout.owner_of, self.segments):
            assert owner.end > starts.get(owner[:2], owner.end), "garbage"
        assert not [key for key in self.objects if key.startswith(layout.CYCLES)], "garbage"

    def start(self, work):
        self.waiting[work] = self.step

    def run(self):
        try:
            while self.waiting:
                work = min(self.waiting, key=self.waiting.get)
                self.step = int(self.waiting.pop(work))
                self.is_stormy = self.step < STEPS
                with suppress(StopIteration):
                    self.waiting[work] = self.step + work.send(None) + self.random.random()
        finally:
            for work in self.waiting:
                work.close()


def run_seed(seed):
    """Prunes take every unfinished copy for abandoned, as the worst of clocks would make them."""
    world = World(seed)
    with patch.object(pruning, "ABANDONED_MS", -DAY_MS if seed % 2 else 0):
        world.start(world.change_source())
        for command in [world.write] * (1 + seed % 3) + [world.prune] * 2 + [world.verify]:
            world.start(world.again_and_again(command))
        world.run()
        world.start(world.calm_down())
        world.run()
    return world.counts


if __name__ == "__main__":
    seeds, first = [*map(int, sys.argv[1:]), *(300, 0)[len(sys.argv) - 1 :]]
    counts = Counter()
    for seed in range(first, first + seeds):
        try:
            counts += run_seed(seed)
        except AssertionError as error:
            counts["failed seeds"] += 1
            print(f"seed {seed}: {error}"[:200], flush=True)
    print(dict(counts))
    sys.exit(bool(counts["failed seeds"]))
