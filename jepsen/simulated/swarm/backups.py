"""Tests backups in a simulated run. Two backup commands and a command that prunes old backups work
on the same repository at once, with wrong clocks. Afterwards the backup is restored into another
cluster."""

from collections.abc import Sequence
from functools import partial
from random import Random

from jepsen.simulated.swarm import copied_state
from jepsen.simulated.swarm.bank_backups import BankBackups
from jepsen.simulated.swarm.copying import CLOCK_ERRORS_MS, READ, Copying, Work
from partitions.clients.copy.backup import pruning, verification
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.copier import DELETED_KEYS
from partitions.clients.copy.model import CopyFaultKind, Exists
from partitions.clients.kafka import imports
from partitions.testing.command import SimCommand
from partitions.testing.copies import Violation


class Backups(Copying):
    """Backs up the cluster repeatedly during the faults, and afterwards restores the backup into a
    second cluster.

    Each completed backup (recovery point) must have all its objects in the object store at all
    times. The cluster restored from the last one must equal the source. A bank has a backup of its
    own, of which some points and times are restored.
    """

    async def prepare(self) -> None:
        await super().prepare()
        # All commands share it, because deriving its key is slow on purpose.
        self._passphrase = Passphrase("of the swarm", self._random.randbytes)
        random = Random(self._random.random())
        self._bank = BankBackups(self._source, random, self._findings, pause_s=0.08)
        await self._bank.bank.create(3)

    async def follow(self) -> None:
        async def repeat(work: Work, pause_s_max: float) -> None:
            while not self._context.healed:
                await self._attempt(work, may_be_killed=self._random.random() < 0.5)
                await self._context.pause(self._random.uniform(0, pause_s_max))

        works = (self._copy, 1), (self._copy, 2), (self._prune, 1), (self._verify, 4)
        bank = self._bank.work(2, lambda: self._context.healed, killed_share=0.3)
        backups = [repeat(*each) for each in works]
        await self._old.network.gather([*backups, *bank, self._change_access()])

    async def _copy(self, command: SimCommand) -> bool:
        command.clock_error_ms = self._random.choice(CLOCK_ERRORS_MS)
        client = command.client(self._source)
        target = BackupTarget(
            Repository(command, command),
            passphrase=self._passphrase,
            is_full=self._random.random() < 0.1,
        )
        writer = BackupWriter(
            ClusterSource(client, users=True),
            target,
            cluster_id=partial(cluster_id_of, client),
            network=command,
        )
        done = await writer.cycle()
        command.world.note(command.address, "backup", done.faults)
        self._report(target.cycles.damage)
        return done.is_finished and not done.faults and not writer.compare(done).differences

    async def _prune(self, command: SimCommand) -> bool:
        command.clock_error_ms = self._random.choice(CLOCK_ERRORS_MS)
        before_ms = self._random.choice([None, command.wall_ms() - 1000])
        await pruning.prune(
            Repository(command, command), before_ms=before_ms, keep=self._random.randint(1, 2)
        )
        self._findings.checked["prunes"] += 1
        return True

    async def _verify(self, command: SimCommand) -> bool:
        verified = await verification.verify(
            Repository(command, command), passphrase=self._passphrase
        )
        command.world.note(command.address, "verify", verified.faults, verified.differences)
        self._report(
            [
                *verified.damage,
                *[str(f) for f in verified.faults if f.kind is CopyFaultKind.DAMAGED],
            ]
        )
        # Some topics keep their tombstones for less time than any copy takes.
        return all(DELETED_KEYS in each for each in verified.differences)

    def _report(self, damage: list[str]) -> None:
        for text in damage:
            self._findings.add("false-success", f"a recovery point is not whole: {text}")

    async def finish(self, topics: Sequence[str]) -> None:
        topics = await self._add_delay_topics(topics)
        is_whole = self._random.random() < 0.5
        choice = (
            RestoreSelection()
            if is_whole
            else RestoreSelection(topics=dict.fromkeys([*topics, READ]))
        )
        options = RestoreOptions(replication_factor=1, passphrase=self._passphrase)

        async def restore(command: SimCommand) -> bool:
            repository, client = Repository(command, command), command.client(self._target)
            restoring = BackupRestore(repository, client, choice, options)
            try:
                return not (await restoring.run()).faults
            except Exists:  # The last one was killed after it had opened the topics.
                return True

        # Records that become due after the last backup are delivered by both clusters, and each
        # gives them its own append time.
        ends = self._ends_of_delay_targets()
        for name, work in ("create", self._copy), ("verify", self._verify), ("restore", restore):
            if not await self._repeat(work):
                raise Violation("refused-command", f"`backup {name}` never succeeds")
        if closed := await imports.sources(self._new, [*topics, READ]):
            self._findings.add("false-success", f"the restore has not opened {sorted(closed)}")
        await self._context.pause(1)  # a delay topic that repeats deliveries does so now
        for topic in (*topics, READ):
            await self._compare(topic, ends.get(topic, ()))
        if is_whole:
            await self._compare_group(1)
            await copied_state.compare_access(self._old, self._new, self._findings)
        await self._bank.check(self._target, 3, trusts_clocks="clock" not in self._context.planned)
