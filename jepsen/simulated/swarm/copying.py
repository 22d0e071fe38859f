"""Tests copying a whole simulated cluster to a second one, by backup and restore or by mirroring,
with commands that are killed at random points, and whose connections break amid several requests.

A command may fail. But if a restore succeeds, or a mirror's promotion (the failover that makes its
topics writable), the copy must equal the source.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.findings import Findings
from jepsen.simulated.starts import any_call
from jepsen.simulated.swarm import copied_state, promoted_side
from jepsen.simulated.swarm.commands import attempt, newest_image
from jepsen.simulated.swarm.ledgers import read_whole
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import TopicSelection
from partitions.clients.kafka import TopicPartition, imports, offsets
from partitions.clients.kafka.groups import progress
from partitions.protocol.records import Record, build_batch
from partitions.testing.command import SimCommand
from partitions.testing.copies import Violation
from partitions.testing.network import BREAK_CHANCES
from partitions.testing.object_store import MemoryBucket
from partitions.testing.reading import bounds, latest

TARGET_NODE: Final = 11
TARGET_SETTINGS: Final = {
    f"{topic}.replication.factor": "1"
    for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
}
CLOCK_ERRORS_MS: Final = (0, 0, 86_400_000, -86_400_000)
CALLS_MAX: Final = 400
READ, TAKEN, GROUP = "read", "taken", "readers"
"""In the source cluster, the consumer group GROUP has read a part of the topic READ. TAKEN is a
topic name that may already be in use in the target cluster."""
Work = Callable[[SimCommand], Awaitable[bool]]


class Copying:
    """The base of the tests of backups and mirrors, which copy a cluster to a single broker."""

    def __init__(self, context: SimulatedContext, random: Random, findings: Findings) -> None:
        self._context, self._random, self._findings = context, random, findings
        self._source = context.cluster
        self._target = self._source.neighbour(
            [TARGET_NODE], TARGET_SETTINGS | copied_state.SETTINGS
        )
        for broker in self._source.brokers.values():
            broker.settings |= copied_state.SETTINGS
        self._bucket = MemoryBucket(self._source.reactor)
        self._old, self._new = self._source.client(), self._target.client()

    async def prepare(self) -> None:
        """Start the target cluster, and give the source a topic with a consumer group's committed
        offset."""
        self._target.start()
        await self._fill(READ)
        await offsets.commit(self._old, GROUP, {TopicPartition(READ, 0): 1})

    async def _fill(self, topic: str) -> None:
        await self._old.create_topic(topic, 1, 3)
        batch = build_batch([Record(value=b"v")] * 3, base_timestamp=self._old.network.wall_ms())
        await self._old.produce(topic, 0, bytes(batch))

    async def follow(self) -> None:
        """Keep copying the source cluster until the faults end."""
        raise NotImplementedError

    async def _change_access(self) -> None:
        client = self._source.client()
        while not self._context.healed:
            await copied_state.change_access(client, self._random)
            await self._context.pause(self._random.uniform(0, 1))

    async def _add_delay_topics(self, topics: Sequence[str]) -> list[str]:
        """Create, in the source cluster, a delay topic (which holds records until they are due) and
        the topic to which it delivers. Return `topics`, that new destination, and all delay topics
        that deliver into any of them."""
        await copied_state.add_delay_topic(self._source)
        topics = [*topics, copied_state.REMINDED]
        return [
            *topics,
            *[r for r, t in copied_state.delay_topics_of(self._source).items() if t in topics],
        ]

    async def finish(self, topics: Sequence[str]) -> None:
        """Bring the backup or mirror up to date, and compare these topics in the source and the
        target cluster. Nobody may write to them any more."""
        raise NotImplementedError

    async def _copy(self, command: SimCommand) -> bool:
        raise NotImplementedError

    async def _attempt(self, work: Work, *, may_be_killed: bool) -> bool:
        killed_at = any_call(self._random, CALLS_MAX) if may_be_killed else None
        command = SimCommand(self._source, self._bucket)
        if may_be_killed:
            command.break_chance = self._random.choice(BREAK_CHANCES)
        has_succeeded = bool(await attempt(command, work, killed_at))
        if may_be_killed and self._random.random() < 0.2:
            self._target.brokers[TARGET_NODE].crash()
            self._target.start()
        return has_succeeded

    async def _repeat(self, work: Work) -> bool:
        for may_be_killed in (True, True, False, False, False):
            if await self._attempt(work, may_be_killed=may_be_killed):
                return True
        return False

    def _ends_of_delay_targets(self) -> dict[str, list[int]]:
        """Return the high watermarks of the source's topics into which a delay topic delivers.

        Each cluster may deliver later records itself, and gives them its own time of delivery.
        """
        image, ends = newest_image(self._source), {}
        for name in copied_state.delay_topics_of(self._source).values():
            if topic := image.topic(name):
                found = [self._source.replicas(name, n) for n in range(len(topic.partitions))]
                ends[name] = [max(each.high_watermark for each in it.values()) for it in found]
        return ends

    async def _compare(self, name: str, own_times_from: Sequence[int] = ()) -> None:
        """Compare a topic's records in both clusters. `own_times_from` may give an offset for each
        partition, from which each cluster has set the timestamps itself."""
        if name in copied_state.delay_topics_of(self._source):
            await copied_state.compare_delay_topic(self._source, self._target, name, self._findings)
            return
        image = newest_image(self._source)
        topic, configs = image.topic(name), image.topic_config(name)
        assert topic is not None
        for number in range(len(topic.partitions)):
            old, new = [await read_whole(each, name, number) for each in (self._old, self._new)]
            start = (await bounds(self._old, name, number))[0]
            old, new = [[r for r in each if r.offset >= start] for each in (old, new)]
            if own_times_from:
                first = own_times_from[number]
                old, new = [
                    [r._replace(timestamp=-1) if r.offset >= first else r for r in each]
                    for each in (old, new)
                ]
            is_compacted = "compact" in configs.get("cleanup.policy", "")
            self._findings.checked["copied partitions"] += 1
            if latest(old) != latest(new) if is_compacted else old != new:
                places = [[record.offset for record in each] for each in (old, new)]
                detail = f"{name}-{number} has the offsets {places[0]}, and its copy {places[1]}"
                if places[0] == places[1]:
                    pair = next((a, b) for a, b in zip(old, new, strict=True) if a != b)
                    detail = f"{name}-{number} has {pair[0]!r:.200}, and its copy {pair[1]!r:.200}"
                self._findings.add("false-success", detail)

    async def _compare_group(self, wanted: int) -> None:
        found = [at.offset for at in (await progress.positions(self._new, GROUP)).values()]
        if found != [wanted]:
            self._findings.add(
                "false-success", f"the copied group is at {found}, and not at {wanted}"
            )


class Mirroring(Copying):
    """Tests two mirror commands that copy the cluster to the same target at once, with wrong
    clocks. Then it fails over to the target with `mirror promote`: first one topic, and later the
    others.

    The source keeps changing after each promotion, which must not affect what was promoted. With an
    odd seed, the target already has a topic and a committed offset that conflict with the source's.
    """

    async def prepare(self) -> None:
        await super().prepare()
        await self._fill(TAKEN)
        self._is_in_use = self._source.seed % 2 == 1
        self._stopped: set[str] = set()
        self._allows_unprotected = False
        if self._is_in_use:
            await self._new.create_topic(TAKEN, 1, 1)

    async def follow(self) -> None:
        async def repeat() -> None:
            while not self._context.healed:
                await self._attempt(self._copy, may_be_killed=self._random.random() < 0.7)
                await self._context.pause(self._random.uniform(0, 1.5))

        await self._old.network.gather([repeat(), repeat(), self._change_access()])

    async def _copy(self, command: SimCommand, topics: Sequence[str] = ()) -> bool:
        command.clock_error_ms = self._random.choice(CLOCK_ERRORS_MS)
        clients = command.client(self._source), command.client(self._target)
        wanted, allows = TopicSelection(topics), self._allows_unprotected
        mirror = Mirror(*clients, wanted=wanted, replication_factor=1, allows_unprotected=allows)
        done = await mirror.cycle()
        command.world.note(command.address, "mirror", done.faults)
        self._stopped = {fault.topic for fault in done.faults}
        return done.is_finished

    async def finish(self, topics: Sequence[str]) -> None:
        names = [*await self._add_delay_topics(topics), READ, TAKEN]
        await promoted_side.furnish(self._old, READ, self._random)
        await self._mirror()
        # As the manual says, a stopped topic begins again when its copy is deleted.
        for name in sorted(self._stopped & {*names} - {TAKEN}):
            await self._new.delete_topic(name)
        await self._mirror()
        delay_topics = copied_state.delay_topics_of(self._source).items()
        stopped = self._stopped.union(*[pair for pair in delay_topics if self._stopped & {*pair}])
        going = [name for name in names if name not in stopped]
        await copied_state.change_access(self._old, self._random)
        if self._is_in_use:
            await offsets.commit(self._new, GROUP, {TopicPartition(READ, 0): 2})
            work = partial(self._promotion, [*going, TAKEN], [])
            if await self._attempt(work, may_be_killed=False):
                self._findings.add("false-success", f"the promotion leaves out {TAKEN}")
        await self._promote([READ])
        await self._compare_group(2 if self._is_in_use else 1)
        await copied_state.compare_access(self._old, self._new, self._findings)

        before = await promoted_side.state_of(self._new, [READ], READ, GROUP)
        # The promoted topic keeps a replaced password, whose ACL may match the other topics too.
        self._allows_unprotected = True
        await promoted_side.furnish(self._old, READ, self._random)
        await copied_state.change_access(self._old, self._random)
        await self._mirror()
        await self._promote([name for name in going if name != READ])
        await self._check_untouched(before, [READ])

        before = await promoted_side.state_of(self._new, going, READ, GROUP)
        await promoted_side.clear_out(self._old, READ, GROUP)
        await self._mirror_again()
        await self._old.delete_topic(READ)
        await self._mirror_again()
        await self._check_untouched(before, going)

    async def _promotion(self, names: list[str], obstacles: list[str], command: SimCommand) -> bool:
        if not await imports.sources(self._new, names):  # the last one was killed at its end
            return True
        command.clock_error_ms = self._random.choice(CLOCK_ERRORS_MS)
        clients = command.client(self._source), command.client(self._target)
        allows = self._allows_unprotected
        outcome = await Promotion(*clients, TopicSelection(names), allows_unprotected=allows).run(5)
        obstacles[:] = outcome.obstacles
        return outcome.is_open

    async def _promote(self, names: list[str]) -> None:
        obstacles: list[str] = []
        ends = self._ends_of_delay_targets()
        if not await self._repeat(partial(self._promotion, names, obstacles)):
            raise Violation("refused-command", f"`mirror promote` never succeeds: {obstacles}")
        await self._context.pause(1)  # a delay topic that repeats deliveries does so now
        for topic in names:
            await self._compare(topic, ends.get(topic, ()))

    async def _mirror_again(self) -> None:
        """Run the mirror again after the failover, as a process supervisor might: once for the
        topic READ, and once for all topics. The commands may refuse to run, which is ignored."""
        for topics in ([READ], []):
            await self._attempt(partial(self._copy, topics=topics), may_be_killed=False)

    async def _check_untouched(self, before: promoted_side.State, names: list[str]) -> None:
        after = await promoted_side.state_of(self._new, names, READ, GROUP)
        promoted_side.compare(before, after, self._findings)

    async def _mirror(self) -> None:
        if not await self._repeat(self._copy):
            raise Violation("refused-command", "no cycle of the mirror succeeds")
