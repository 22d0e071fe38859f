"""Adds tiered storage to a simulated run: tiny segments that leave the disks at once, and an object
store that fails.

Beside the workload, consumers replay partitions from their start, records are deleted, replicas
move, and another topic is created and deleted. `partitions.testing.tiering` has the checks.
"""

from collections import Counter
from contextlib import suppress
from random import Random
from typing import Any, ClassVar, Final

from jepsen.checkers.coverage import READ_BACK, UPLOADED
from jepsen.faults.evidence import Evidence
from jepsen.faults.schedule import Fault
from jepsen.histories.operation import INVOKE, OK
from jepsen.simulated.background_tasks import try_move
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.context import SimulatedContext
from jepsen.workloads.copy import CopyWorkload
from jepsen.workloads.queue import QueueWorkload
from partitions.broker.storage.remote.reader import RemoteCounters
from partitions.clients.kafka import ClientError
from partitions.object_stores.seam import ObjectStoreDenied, ObjectStoreUnavailable
from partitions.protocol.records import Record, build_batch
from partitions.testing.cluster import SimCluster
from partitions.testing.network import US
from partitions.testing.object_store import Fate
from partitions.testing.tiering import BucketWatch, check_deleted, check_objects

SETTINGS: Final = {
    "remote.log.storage.url": "s3://simulated",
    "remote.log.manager.task.interval.ms": "100",
    "remote.log.storage.request.timeout.ms": "100",  # only shortens the watch of deleted topics
    "remote.log.manager.copier.thread.pool.size": "3",
}
CONFIGS: Final = {
    "remote.storage.enable": "true",
    "segment.bytes": "1024",
    "local.retention.bytes": "1",
}
CLIENTS, RATE = 3, 36.0
PADDING_BYTES_MAX: Final = 1200
"""In runs with tiered storage, records are padded by up to this many bytes. Such runs do few
operations, to be fast, and the padding lets them fill many segments anyway."""
PASSING: Final = "passing"
"""A tiered topic of this name is created during the faults, and deleted while its segments are
being uploaded."""
LATE_US_MAX: Final = 2 * US
"""A request to the simulated object store that was reported as failed may still take effect up to
this much later. That is shorter than the time for which the controller keeps removing late objects
of a deleted topic."""
SLOW_US_MAX: Final = 400_000
PAGE_OBJECTS: Final = (5, 20, 1000)
FAILED: Final = ObjectStoreUnavailable("the simulated store has failed")
DENIED: Final = ObjectStoreDenied("the simulated store denies this kind of request")
OPERATIONS: Final = ("put", "get", "list", "delete")
FOREIGN: Final = ("", "/.keep", "/0.log", "/manifest-old", "/copy/manifest", "/notes.txt")
"""Other programs leave keys with these suffixes after a partition's folder. The empty one is how a
folder marker is listed."""
REPLAY_POLLS_MAX: Final = 3
FIRST_REPLAY: Final = 100
"""The extra consumers that reread a partition from its start get client numbers above this one, so
that they do not replace the workload's clients."""


class Weather:
    """Decides the latency and the outcome of each request to the object store, according to the
    active faults."""

    def __init__(self, cluster: SimCluster, watch: BucketWatch) -> None:
        self.in_force: list[BucketFault] = []
        self.last_effect_us = 0
        self.reads: dict[tuple[int, int], RemoteCounters] = {}
        """How much each broker process has read from the object store, by node id and number of the
        start."""
        self._cluster = cluster
        self._watch = watch
        self.bucket = cluster.world.bucket
        watch.loses = lambda: any(fault.loses() for fault in self.in_force)

    def __call__(self, operation: str, key: str, random: Random) -> Fate:
        if operation == "delete":
            self._watch.note_log_start(key)
        elif operation == "get":
            for each in self._cluster.running():
                self.reads[each.node, each.starts] = each.broker.manager.remote.counters
        answer_us = random.randint(1000, 20_000)
        fate = Fate(answer_us, random.randrange(answer_us))
        if self.in_force:
            fate = random.choice(self.in_force).meet(operation, key, fate)
        effect_us = self._cluster.reactor.now_us() + (fate.effect_us or 0)
        self.last_effect_us = max(self.last_effect_us, effect_us)
        return fate


class BucketFault(Fault):
    """Disturbs the simulated object store in one of several ways.

    - It is `slow`, is unreachable (`gone`), or returns `errors`.
    - It loses responses (`unanswered`), or carries out requests long after they have failed
      (`late`).
    - One kind of request is `denied`.
    - Other programs leave `foreign` keys in it.
    - Objects have `vanished` right after their upload.
    """

    variants: ClassVar = (
        "slow",
        "gone",
        "errors",
        "unanswered",
        "late",
        "denied",
        "foreign",
        "vanished",
    )

    def begin(self, system: Any) -> str:
        self._weather: Weather = system.cluster.world.bucket.fate
        self._way = self.variant or self.random.choice(self.variants)
        self._met = Counter[str]()
        self._denied = self.random.choice(OPERATIONS)
        self._weather.in_force.append(self)
        return self._way

    def meet(self, operation: str, key: str, usual: Fate) -> Fate:
        """Return the latency and outcome of a request under this fault. `usual` is what it would
        get without the fault."""
        random, way = self.random, self._way
        if way == "vanished" or (way == "denied" and operation != self._denied):
            return usual
        if way == "foreign":
            self._leave_foreign_key(key)
            return usual
        if way not in ("slow", "gone", "denied") and random.random() < 0.6:
            return usual
        self._met[operation] += 1
        if way == "slow":
            answer_us = random.randint(1, SLOW_US_MAX)
            return Fate(answer_us, random.randrange(answer_us))
        effects = {"unanswered": usual.effect_us, "late": random.randrange(LATE_US_MAX)}
        return Fate(usual.answer_us, effects.get(way), DENIED if way == "denied" else FAILED)

    def _leave_foreign_key(self, beside: str) -> None:
        bucket, parts = self._weather.bucket, beside.split("/")
        if len(parts) >= 3 and parts[2].isdigit():
            key = "/".join(parts[:3]) + self.random.choice(FOREIGN)
            bucket.objects[key] = b""
            bucket.foreign.add(key)
            self._met["foreign key"] += 1

    def loses(self) -> bool:
        """Decide at random whether the simulated object store silently loses an object that is
        being uploaded. That happens only in this fault's variant `vanished`."""
        if self._way != "vanished" or self.random.random() < 0.5:
            return False
        self._met["put"] += 1
        return True

    def end(self, system: Any) -> None:
        self._weather.in_force.remove(self)
        met = ", ".join(f"{count} {name}" for name, count in sorted(self._met.items()))
        self._evidence = Evidence(bool(met), f"requests that met it: {met or 'none'}")


class Tiers:
    """The extra activities and checks of a run with tiered storage. Create it once the workload's
    topic exists."""

    def __init__(self, context: SimulatedContext, random: Random) -> None:
        cluster = self._cluster = context.cluster
        self._context = context
        self._random = random
        self._watch = BucketWatch(cluster, TOPIC)
        self._weather = cluster.world.bucket.fate = Weather(cluster, self._watch)
        cluster.world.bucket.page_objects = random.choice(PAGE_OBJECTS)
        workload = context.workload
        self._has_offsets = isinstance(workload, QueueWorkload) and not isinstance(
            workload, CopyWorkload
        )
        """Whether the workload's checker can cope with extra consumers that reread partitions, and
        with DeleteRecords. Only then does the run add those two activities."""

    async def use(self) -> None:
        """Exercise tiered storage beside the workload until the faults end: reassign replicas, and
        create and delete a tiered topic. If the workload allows it, also reread partitions from
        their start, and delete records."""
        work = [self._move(), self._pass_by()]
        if self._has_offsets:
            work += [self._replay(), self._trim()]
        for task in [self._cluster.spawn(each) for each in work]:
            await task

    async def _goes_on(self, pause_s_max: float) -> bool:
        await self._context.pause(self._random.uniform(0.1, pause_s_max))
        return not self._context.healed

    async def _replay(self) -> None:
        """Until the faults end, keep starting new consumers that read a random partition from its
        start, and record their polls in the history."""
        context, number = self._context, FIRST_REPLAY
        while await self._goes_on(1):
            number += 1
            client, process = context.new_client(number), context.new_process()
            polls = [("poll", [["poll"]])] * self._random.randint(1, REPLAY_POLLS_MAX)
            for f, value in [("assign", [self._random.randrange(PARTITIONS)]), *polls]:
                context.record(INVOKE, process, (f, value))
                context.record(OK, process, (f, await client.invoke(f, value)))
            await client.close()

    async def _trim(self) -> None:
        """Delete up to three quarters of a partition's records."""
        context, client = self._context, self._cluster.client()
        starts = Counter[int]()
        while await self._goes_on(0.3):
            key = self._random.randrange(PARTITIONS)
            end = await client.list_offsets(TOPIC, key)
            starts[key] = max(starts[key], self._random.randint(end // 3, end * 3 // 4))
            process, trim = context.new_process(), ("trim", [[key, starts[key]]])
            context.record(INVOKE, process, trim)
            await client.delete_records(TOPIC, key, starts[key])
            context.record(OK, process, trim)

    async def _move(self) -> None:
        """Shrink a partition's set of replicas and grow it again. A new replica copies only what is
        still on the leader's disk."""
        client, nodes = self._cluster.client(), self._context.usable
        key = self._random.randrange(PARTITIONS)
        for count in (max(self._random.randint(1, 2), self._context.replicas_min), 3):
            if await self._goes_on(1.2):
                await try_move(self._context, client, TOPIC, key, self._random.sample(nodes, count))

    async def _pass_by(self) -> None:
        """Create a tiered topic, and delete it while its segments are being uploaded.

        The topic may get a single replica. Its leader then needs no peers, and goes on uploading
        even while it is cut off from the controller and unaware of the deletion.
        """
        client, random = self._cluster.client(), self._random
        with suppress(ClientError):  # the proof of the store fails with the store
            await client.create_topic(
                PASSING, 1, random.choice((self._context.replicas_min, 3)), CONFIGS
            )
            for _ in range(random.randint(2, 4)):
                await self._goes_on(0.4)
                batch = build_batch([Record(value=bytes(1000))], base_timestamp=-1)
                await client.produce(PASSING, 0, bytes(batch))
            await self._goes_on(0.2)
        await client.delete_topic(PASSING)

    async def check_objects(self) -> None:
        """Wait until all late requests have taken effect, and check the object store. Call this
        after the faults."""
        cluster = self._cluster
        await cluster.sleep(max(0, self._weather.last_effect_us - cluster.reactor.now_us()))
        await check_objects(cluster, TOPIC, PARTITIONS)

    async def check_deletion(self) -> None:
        """Delete the test's tiered topics, and check that none of their objects is left in the
        object store. Call this last."""
        cluster = self._cluster
        self._watch.close()
        client = cluster.client()
        for topic in (PASSING, TOPIC):
            await client.delete_topic(topic)
        await check_deleted(cluster)

    def figures(self) -> dict[str, int]:
        """Return the numbers of uploaded segments, of bytes read back from the object store, and of
        removed segments. A run without uploads or without such reads gets an unknown verdict."""
        read_bytes = sum([each.read_bytes for each in self._weather.reads.values()])
        watch = self._watch
        return {UPLOADED: watch.uploads, READ_BACK: read_bytes, "segments removed": watch.removals}
