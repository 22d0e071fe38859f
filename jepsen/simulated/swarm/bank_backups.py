"""Backs up a running bank, and checks that restores have each transaction wholly or not at all."""

from collections.abc import Callable, Coroutine
from functools import partial
from random import Random
from typing import Any, Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.starts import any_call
from jepsen.simulated.swarm.bank import AUDIT, BANK, SimulatedBank
from jepsen.simulated.swarm.commands import attempt
from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.findings import FindingKind
from partitions.clients.copy.model import TopicSelection
from partitions.testing.cluster import SimCluster
from partitions.testing.command import SimCommand
from partitions.testing.network import US
from partitions.testing.object_store import MemoryBucket

CALLS_MAX: Final = 150
PATIENCE_S: Final = 2.0
_ADMISSIONS: Final = frozenset(
    [
        FindingKind.SPLIT_TRANSACTION,
        FindingKind.HELD_BACK,
        FindingKind.BEHIND,
        FindingKind.NEVER_READ,
        FindingKind.NOT_SAVED,
        FindingKind.NOT_CONTINUED,
    ]
)
"""With these differences, a restore says that it may lack a part of a transaction."""


class BankBackups:
    """A bank in the cluster `source`, with a backup of its own that is never pruned."""

    def __init__(
        self, source: SimCluster, random: Random, findings: Findings, pause_s: float
    ) -> None:
        self.bank = SimulatedBank(source, random, pause_s)
        self.bucket = MemoryBucket(source.reactor)
        self._source, self._random, self._findings = source, random, findings
        self._pause_s = pause_s

    def work(
        self, tellers: int, is_over: Callable[[], bool], killed_share: float
    ) -> list[Coroutine[Any, Any, None]]:
        """Return the coroutines of the bank, and one that keeps making recovery points, each in a
        process that may be killed."""
        return [*self.bank.work(tellers, is_over), self._back_up(is_over, killed_share)]

    async def _back_up(self, is_over: Callable[[], bool], killed_share: float) -> None:
        async def work(command: SimCommand) -> None:
            client = command.client(self._source)
            source = ClusterSource(
                client,
                wanted=TopicSelection([BANK, AUDIT]),
                patience_s=PATIENCE_S,
                is_thorough=self._random.random() < 0.5,
            )
            target = BackupTarget(Repository(command, command))
            cluster_id = partial(cluster_id_of, client)
            await BackupWriter(source, target, cluster_id=cluster_id, network=command).cycle()

        while not is_over():
            await self._source.sleep(int(self._random.uniform(0, 5 * self._pause_s) * US))
            is_killed = self._random.random() < killed_share
            killed_at = any_call(self._random, CALLS_MAX) if is_killed else None
            await attempt(SimCommand(self._source, self.bucket), work, killed_at)

    async def check(self, target: SimCluster, count: int, *, trusts_clocks: bool = True) -> None:
        """Restore `count` recovery points, and as many times between them."""

        async def read_times(command: SimCommand) -> list[int]:
            return [*map(layout.time_of, await history.point_keys(Repository(command, command)))]

        points = await attempt(SimCommand(self._source, self.bucket), read_times) or []
        times = self._random.sample(points, min(count, len(points)))
        if points and trusts_clocks:
            times += [self._random.randint(min(points), max(points)) for _ in range(count)]
        for number, time_ms in enumerate(times):
            names = {BANK: f"{BANK}-{number}", AUDIT: f"{AUDIT}-{number}"}
            work = partial(self._restore, target, RestoreSelection(topics=names, time_ms=time_ms))
            kinds = await attempt(SimCommand(self._source, self.bucket), work)
            if kinds is None or kinds & _ADMISSIONS:
                self._findings.checked["banks that may be restored in part"] += 1
                continue
            self._findings.checked["restored banks"] += 1
            client = target.client()
            for text in await self.bank.faults(client, names[BANK], names[AUDIT], time_ms):
                what = "point" if time_ms in points else "time"
                self._findings.add("split-transaction", f"at the {what} {time_ms}, {text}")
            client.close()

    async def _restore(
        self, target: SimCluster, choice: RestoreSelection, command: SimCommand
    ) -> set[FindingKind] | None:
        repository, options = Repository(command, command), RestoreOptions(replication_factor=1)
        restore = BackupRestore(repository, command.client(target), choice, options)
        if (await restore.run()).faults:
            return None
        command.world.note(command.address, "restore", choice.time_ms, restore.differences)
        return {each.kind for each in restore.findings if each.is_difference}
