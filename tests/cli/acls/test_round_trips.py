"""The sequential round trips of a command do not grow with the cluster.

Each command runs on a small and on a larger simulated cluster. A loop that awaits one request for
each topic, group or partition shows as a difference.
"""

from collections import Counter
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from cli.commands.queue import work as queue_work
from cli.commands.queue.worker import QueueWorker
from cli.debug_bundle import groups as bundled_groups
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import status
from partitions.clients.copy.model import TopicSelection
from partitions.clients.kafka import TopicPartition, offsets, records
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.resets import set_offsets
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ShareConsumer
from partitions.clients.tools.admin.queues.lookup import find_without_settings
from partitions.testing.command import SimCommand
from partitions.testing.network import SimNetwork
from partitions.testing.object_store import MemoryBucket
from tests.cli.acls.kit import SETTINGS, SimSite
from tests.cli.acls.scenes import SCENES
from tests.kits.sim.clusters import batch_of

SMALL, LARGE = 2, 8
FAR_US = 30_000
"""Far more than the broker's own work takes, so that requests which overlap stay in step."""
SLACK = 2
"""Requests that run concurrently may happen to form a slightly longer chain."""


class SizedSite(SimSite):
    """A cluster with `size` each of topics, groups, queues, delay topics and open transactions."""

    def __init__(self, quorate, monkeypatch, size, *more):
        super().__init__(quorate, monkeypatch, *more)
        self.size, self._networks = size, []
        monkeypatch.setattr(
            "partitions.clients.tools.admin.connecting.network", lambda _: self.network()
        )
        self.declare("base", "[topics.t{0}]\npartitions = 3\n[queues.q{0}]\npartitions = 1\n")
        self.declare("delays", '[rooms."delay.t{0}"]\ntarget = "t{0}"\n')
        self.admin("apply base", "apply delays", f"queue create wide -p {size}")
        self.run(self._fill_partitions())
        for n in range(size):
            self.write(f"t{n}", b"one", b"two")
            self.write(f"q{n}", b"job")
            self.run(offsets.commit(self.client, f"g{n}", {TopicPartition(f"t{n}", 0): 1}))
            start = {TopicPartition(f"q{n}", 0): 0}
            self.run(set_offsets(self.client, f"q{n}", GroupProtocol.SHARE, start))
            self.begin(f"x{n}", f"t{n}")

    async def _fill_partitions(self):
        for n in range(self.size):
            await records.produce(self.client, TopicPartition("wide", n), batch_of(b"job"))

    def declare(self, file, text):
        Path(file).write_text("".join(text.format(n) for n in range(self.size)))

    def network(self) -> SimNetwork:
        """Return a new process whose round trips are counted."""
        network = SimCommand(self.cluster)
        for node in self.cluster.brokers:
            self.cluster.world.network.degrade(
                network.address, node, delay_min_us=FAR_US, delay_max_us=FAR_US
            )
        self._networks.append(network)
        return network

    def round_trips(self, row, code=0):
        """Run a row of `ROWS`, and return its sequential round trips."""
        self._networks.clear()
        if isinstance(row, str):
            words = [
                each
                for word in row.split()
                for each in ([word.format(n) for n in range(self.size)] if "{" in word else [word])
            ]
            result = self.command(" ".join(words))
            assert result.code == code, (row, result)
        else:
            row(self)
        return sum(each.round_trips for each in self._networks)


def groups_of_a_debug_bundle(site):
    client = site.network().client(site.cluster)
    found = site.run(bundled_groups.collect(client, lambda _, why: pytest.fail(why)))
    assert all(each["offsets"] for each in found) and len(found) == 2 * site.size


def queue_worker(site):
    """Run a job from each partition of `wide`. All commands end together."""
    client = site.network().client(site.cluster)
    member = ShareConsumer(client, "wide", "worker", "wide", lambda error: None)
    pool = SimpleNamespace(submit=lambda run: run())
    worker = QueueWorker(member, lambda message: ACCEPT, pool, site.size)
    worker.work(lambda: worker.finished[ACCEPT] < site.size)
    site.run(member.close())


def queue_of_a_worker_without_settings(site):
    site.allow("READ topic:q0", "READ group:*")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(site, "_as_user", True)
        assert site.run(find_without_settings(site.network().client(site.cluster), "q0"))


def applying(text):
    def apply(site):
        site.declare("file", text)
        site.admin("apply file")

    return apply


ROWS = {
    **{
        line: line
        for line in [
            "topic list",
            "topic describe --offsets",
            "group list",
            "group describe --all-groups",
            "group reset-offsets --all-groups --all-topics --to-earliest --execute",
            "group reset-offsets g{} --topic wide --to-datetime 2020-01-01T00:00:00Z --execute",
            "queue list",
            "queue list q{}",
            "delay list",
            "delay describe delay.t0",
            "txn list",
            "txn list --hanging",
            "txn describe x{}",
            "cluster health",
            "apply base",
            "topic create made{}",
            "topic delete made{}",
            "group delete --all-groups --dry-run",
        ]
    },
    "debug bundle": groups_of_a_debug_bundle,
    "apply, to create": applying(
        '[queues.n{0}]\npartitions = 1\n[rooms."d{0}"]\ntarget = "n{0}"\n'
    ),
    "apply, to change": applying('[topics.t{0}]\npartitions = 4\nconfig.retention.ms = "9d"\n'),
    "queue work": queue_worker,
    "queue work, to start": queue_of_a_worker_without_settings,
    "group delete": "group delete g{}",
}
"""What is counted, in this order. A row is a command, in which `g{}` stands for g0, g1 and so on,
or a function of a `SizedSite`, which takes its clients from `site.network()`."""


@pytest.fixture
def site_of(quorate, quiet, monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_APPLY", "FILE")
    monkeypatch.chdir(tmp_path)
    return lambda size, *more: SizedSite(quorate, monkeypatch, size, *more)


def test_commands_for_many_things_take_no_more_round_trips_than_for_few(site_of):
    def counted(site):
        return {name: site.round_trips(row) for name, row in ROWS.items()}

    small, large = counted(site_of(SMALL)), counted(site_of(LARGE))
    assert all(small.values()), small
    grown = {name: (small[name], large[name]) for name in ROWS if large[name] > small[name] + SLACK}
    assert not grown


def test_a_worker_does_not_repeat_its_questions_while_the_cluster_is_down(site_of, monkeypatch):
    """The retries would hold up a failed job, and the worker's end after a signal."""

    def run_worker(queue, member, runner, *others):
        look = queue_work.AllDone(queue, SimpleNamespace(idle_s=60), others[-1]).look
        site.run(site.cluster.brokers[1].stop())
        began_s = site.client.network.now_s()
        assert (runner._deliveries_max(), look()) == (5, False)
        assert site.client.network.now_s() - began_s < 1, "simulated time"
        return Counter()

    site = site_of(1)
    monkeypatch.setattr(queue_work, "run_worker", run_worker)
    site.admin("queue work q0 --until-end -- false")


def round_trips_of_copies(site):
    """Back the site up, restore it and mirror it. Both clusters are far from each process."""
    restored, standby = [site.cluster.neighbour([node], SETTINGS) for node in (11, 21)]
    for cluster in (restored, standby):
        cluster.start()
        site.run(cluster.all_alive())
    for n in range(site.size):
        site.admin(f"txn abort --id x{n} --yes", f"quota set --user u{n} producer_byte_rate=1000")
    bucket = MemoryBucket(site.cluster.reactor)

    async def back_up(process):
        client = process.client(site.cluster)
        target, ask = BackupTarget(Repository(process, process)), partial(cluster_id_of, client)
        writer = BackupWriter(ClusterSource(client), target, cluster_id=ask, network=process)
        assert not (await writer.cycle()).faults

    async def restore(process, dry_run=False):
        client, repository = process.client(restored), Repository(process, process)
        work = BackupRestore(repository, client, RestoreSelection(), RestoreOptions())
        await work.prepare()
        if dry_run:
            await work.validate()
        else:
            assert not await work.copy()
            await work.open()

    async def mirror(process):
        clients = process.client(site.cluster), process.client(standby)
        assert not (await Mirror(*clients).cycle()).faults

    async def compare(process):
        clients = process.client(standby), process.client(site.cluster)
        assert not (await status(*clients, TopicSelection())).comparison.differences

    async def promote(process):
        clients = process.client(site.cluster), process.client(standby)
        assert (await Promotion(*clients, TopicSelection()).run(0)).is_open

    found = {}
    for name, work in {
        "backup create": back_up,
        "backup create, nothing new": back_up,
        "backup restore --dry-run": partial(restore, dry_run=True),
        "backup restore": restore,
        "mirror run": mirror,
        "mirror status": compare,
        "mirror promote": promote,
    }.items():
        process = SimCommand(site.cluster, bucket)
        for node in [*site.cluster.brokers, *restored.brokers, *standby.brokers]:
            site.cluster.world.network.degrade(
                process.address, node, delay_min_us=FAR_US, delay_max_us=FAR_US
            )
        site.run(work(process))
        found[name] = process.round_trips
    return found


@pytest.mark.soak
def test_copies_of_many_things_take_no_more_round_trips_than_of_few(site_of):
    small, large = round_trips_of_copies(site_of(SMALL)), round_trips_of_copies(site_of(LARGE))
    grown = {n: (small[n], large[n]) for n in small if large[n] > small[n] + SLACK}
    assert all(small.values()) and not grown


@pytest.mark.soak
@pytest.mark.parametrize("usage", [usage for usage, scene in SCENES.items() if scene.nodes == 1])
def test_no_command_of_the_table_slows_down_in_a_larger_cluster(usage, site_of):
    """The others need librdkafka or real sockets, or poll while replicas move."""
    scene, found = SCENES[usage], []
    for size in (SMALL, LARGE):
        site = site_of(size, 1, scene.settings)
        site.prepare(scene.steps)
        found.append(
            site.round_trips(scene.line.replace("+", usage.partition(",")[0], 1), scene.code)
        )
    assert found[1] <= found[0] + SLACK
