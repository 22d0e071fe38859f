"""Replication over links of limited bandwidth, judged by bytes and virtual time."""

from contextlib import suppress
from functools import partial
from statistics import median

import pytest

from raftlog.core import Timing, send_budget
from raftlog.engine import Engine, Outcome
from raftlog.engine.pacing import log_reads
from raftlog.errors import Overloaded
from raftlog.testing import LinkQuality, VirtualService
from raftlog.testing.service import VirtualNode

SCALE = 16
"""Sizes and bandwidths are this many times smaller than real ones, so times are the same."""
MB = 1_000_000 // SCALE
MBIT = MB // 8
TIMING = Timing(
    heartbeat_us=100_000,
    election_min_us=1_000_000,
    election_max_us=2_000_000,
    max_append_bytes=MB,
    max_inflight_bytes=8 * MB,
    max_uncommitted_bytes=16 * MB,
)
SMALL = 1


@pytest.fixture(autouse=True)
def scaled(monkeypatch):
    monkeypatch.setattr(send_budget, "UNSENT_BYTES", send_budget.UNSENT_BYTES // SCALE)
    monkeypatch.setattr(log_reads, "TURN_BYTES", log_reads.TURN_BYTES // SCALE)


class Total:
    """A state that is as large as all its commands."""

    def __init__(self):
        self.size = 0

    def apply(self, command, position):
        self.size += len(command)

    def snapshot(self):
        return bytes(self.size)

    def restore(self, data):
        self.size = len(data)


class Links(VirtualService):
    """Node 1 leads a small group and some big ones."""

    def __init__(self, big, *, snapshot_entries=10**6):
        self.big = range(2, 2 + big)
        self.groups = [SMALL, *self.big]
        super().__init__(
            1,
            lambda: {group: Total() for group in self.groups},
            timing=TIMING,
            snapshot_entries=snapshot_entries,
        )
        self.first = self.nodes[1]
        for group in self.groups:
            self.wait_leader(group).replicas[group].group.transfer(self.first.id)
        self.run_until(lambda: all(map(self.first.leads, self.groups)))

    def narrow(self, mbit, *nodes, delay_us=500):
        for node in nodes:
            quality = LinkQuality(delay_us, delay_us, bytes_per_s=mbit * MBIT)
            self.network.link(1, node).quality = self.network.link(node, 1).quality = quality

    def write(self, size, *, times=1, pause_s=0.05):
        for _ in range(times):
            for group in self.big:
                with suppress(Overloaded):
                    self.first.propose(group, bytes(size))
            self.run(pause_s)

    def lag(self, groups, node=3):
        follower = self.nodes[node]
        return sum(self.first.machine(n).size - follower.machine(n).size for n in groups)

    def carried_per_byte(self):
        """Start node 3, and let it catch up."""
        link = self.network.link(1, 3)
        self.nodes[3].start()
        before, lag = link.sent_bytes, self.lag(self.big)
        self.run_until(lambda: not self.lag(self.big), 120)
        self.run(3)
        return (link.sent_bytes - before) / lag

    def small_write_s(self, size=100):
        began_us, asked = self.reactor.now_us(), self.first.propose(SMALL, bytes(size))
        self.run_until(lambda: asked.outcome is Outcome.DONE, 120)
        return (self.reactor.now_us() - began_us) / 1e6


def catch_up(groups=12, megabytes=10, delay_us=500):
    links = Links(groups)
    links.nodes[3].kill()
    links.write(MB, times=megabytes)
    links.narrow(100, 3, delay_us=delay_us)
    return links.carried_per_byte()


@pytest.mark.soak
@pytest.mark.parametrize("delay_us", [500, 200_000])
@pytest.mark.parametrize(("groups", "megabytes"), [(12, 10), (40, 1)])
def test_catch_up_carries_each_byte_once(groups, megabytes, delay_us):
    assert 1 <= catch_up(groups, megabytes, delay_us) <= 1.1


def test_mutant_that_drops_at_a_full_queue_is_caught(monkeypatch):
    """It is also a transport with only the released methods: the follower catches up."""
    send, unsent = VirtualNode.send, VirtualNode.unsent_bytes

    def drop(self, node, buffers, *, bulk):
        if not bulk or unsent(self, node) <= 8 * MB:
            send(self, node, buffers, bulk=bulk)

    class Dropping:
        def __init__(self, node):
            self.answers, self.disconnect = node.answers, node.disconnect
            self.send = partial(drop, node)

    monkeypatch.setattr(
        "raftlog.testing.service.Engine",
        lambda me, reactor, wal, node, *rest: Engine(me, reactor, wal, Dropping(node), *rest),
    )
    assert catch_up(megabytes=20) > 1.1


@pytest.mark.parametrize(("mbit", "delay_us"), [(50, 500), (10, 500), (1000, 200_000)])
def test_snapshot_is_carried_once(mbit, delay_us):
    links = Links(2, snapshot_entries=20)
    links.nodes[3].kill()
    links.run(3)
    links.write(MB, times=40)
    links.narrow(mbit, 3, delay_us=delay_us)
    assert links.first.replicas[2].log.snapshot().position.index > 30
    assert 1 <= links.carried_per_byte() <= 1.1


@pytest.mark.soak
def test_restarted_node_catches_up_while_writes_fill_68_percent_of_its_link():
    links = Links(24)
    size = int(0.68 * 50 * MBIT / 24)
    links.narrow(50, 3)
    links.nodes[3].kill()
    for _ in range(15):
        links.small_write_s()
        links.write(size, pause_s=1)
    links.nodes[3].start()
    links.write(size, times=4, pause_s=1)
    assert links.lag([SMALL]) == 0 and links.lag(links.big) > 40 * MB
    links.write(size, times=40, pause_s=1)
    assert links.lag(links.big) <= 24 * size


@pytest.mark.parametrize("groups", [4, 40])
def test_small_writes_pass_a_flood_that_still_advances(groups):
    links = Links(groups)
    links.narrow(25, 2, 3)  # the two share 50 Mbit/s
    links.write(MB, times=min(16, 120 // groups))
    began_us, took_s = links.reactor.now_us(), []
    while links.reactor.now_us() < began_us + 18_000_000:
        took_s.append(links.small_write_s())
        links.run(0.2)
    assert median(took_s) <= 0.5 and max(took_s) <= 1
    sizes = [links.first.machine(group).size for group in links.big]
    assert min(sizes) > 0 and sum(sizes) >= 0.85 * 18 * 25 * MBIT


def test_quiet_group_passes_a_flood_also_with_and_after_a_large_write():
    links = Links(30)
    links.narrow(25, 2, 3)
    links.write(MB, times=4)
    for size in (MB // 3, MB, 100):
        assert links.small_write_s(size) <= 1


def test_long_link_stays_full():
    links = Links(8)
    links.narrow(1000, 2, 3, delay_us=100_000)
    links.write(MB, times=15, pause_s=0)
    links.run(1.3)
    assert [links.first.machine(group).size for group in links.big] == [15 * MB] * 8


def test_peer_that_reads_no_appends_costs_one_budget_and_delays_nothing():
    links = Links(12)
    send, queued = links.first.send, []

    def stuck(node, buffers, *, bulk):
        if bulk and node == 3:
            queued.extend(map(len, buffers))
        else:
            send(node, buffers, bulk=bulk)

    links.first.send = stuck
    links.first.engine.backpressure.unsent_bytes = lambda node: sum(queued) if node == 3 else 0
    links.write(MB, times=10)
    at_first = sum(queued)
    links.run(10)
    assert MB < at_first == sum(queued) < 2 * MB
    assert [links.first.machine(group).size for group in links.big] == [10 * MB] * 12
    assert links.small_write_s() < 0.05


def test_follower_that_keeps_up_beside_a_flood_counts_as_caught_up():
    """A move waits for that, and looks only now and then."""
    links = Links(4)
    links.narrow(25, 3)
    links.write(MB, times=8)
    core, seen = links.first.replicas[SMALL].group.node, []
    for _ in range(50):
        links.small_write_s()
        seen.append(core.caught_up(links.nodes[3].id))
        links.run(0.05)
    assert all(seen) and links.lag(links.big) > MB
