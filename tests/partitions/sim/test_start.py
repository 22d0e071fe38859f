"""What a start of a broker does to its partitions, and what it costs for each."""

import cProfile
from collections import Counter
from pathlib import Path

import pytest

from metadata.cluster.codec import encode_entry
from metadata.cluster.records import ConfigResourceType, ConfigSet
from partitions.testing import SimCluster
from tests.kits.broker.storage import batch
from tests.partitions.broker.replicas.returning import denied
from tests.partitions.sim.settings_kit import BROKER, TOPIC, succeed

pytestmark = pytest.mark.sim

SECOND_US = 1_000_000
ROOT = Path(__file__).parents[3]
PRODUCT = tuple(f"{ROOT}/{name}/" for name in ("raftlog", "metadata", "partitions"))


def settle(cluster, seconds=3):
    async def pause():
        await cluster.sleep(seconds * SECOND_US)

    cluster.run(pause())


def write(cluster, count=40):
    client = cluster.client()
    for _ in range(count):
        cluster.run(client.produce("t", 0, batch(-1, -1)))
    settle(cluster, 1)


def log_on(cluster, node):
    (replica,) = cluster.brokers[node].broker.manager.running()
    return replica.log


def bases(cluster, node):
    return [segment.base for segment in log_on(cluster, node).segments]


def restart(cluster, node):
    cluster.brokers[node].kill()
    cluster.brokers[node].start()


@pytest.mark.parametrize("source", ["creation", "change", "brokers", "raised", "former topic"])
def test_a_replay_makes_the_same_segments(source):
    cluster = SimCluster(1, 3, settings={"wal.part.bytes": str(4 << 20)})
    cluster.start()
    client, small = cluster.client(), {"segment.bytes": "1024"}
    cluster.run(client.create_topic("t", 1, 3, {} if source in ("change", "brokers") else small))
    if source == "change":
        succeed(cluster, TOPIC, "t", ("set", "segment.bytes", "1024"))
    elif source == "brokers":
        succeed(cluster, BROKER, "", ("set", "log.segment.bytes", "1024"))
    elif source == "former topic":
        cluster.run(client.delete_topic("t"))
        cluster.run(client.create_topic("t", 1, 3))
    write(cluster)
    if source == "raised":
        succeed(cluster, TOPIC, "t", ("set", "segment.bytes", "1000000"))
        write(cluster)
    before = bases(cluster, 1)
    assert (len(before) > 2) == (source != "former topic")
    restart(cluster, 1)
    assert bases(cluster, 1) == before


def test_an_offline_replica_returns_with_the_same_segments():
    cluster = SimCluster(1, 3)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3, {"segment.bytes": "1024"}))
    write(cluster)
    before = bases(cluster, 1)
    with denied(log_on(cluster, 1).path):
        restart(cluster, 1)
    assert cluster.brokers[1].broker.manager.offline
    restart(cluster, 1)
    assert bases(cluster, 1) == before


def test_a_follower_rolls_its_segments_before_it_has_heard_of_the_controller():
    cluster = SimCluster(2, 3)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3, {"segment.bytes": "1024"}))
    settle(cluster)
    restart(cluster, 2)
    assert cluster.brokers[2].broker.metadata.image.topic("t") is None
    assert log_on(cluster, 2).config.segment_bytes == 1024


def test_a_setting_that_was_never_committed_deletes_nothing_and_does_not_stay():
    cluster = SimCluster(3, 3)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3))
    settle(cluster)
    controller = cluster.controller()
    usual = log_on(cluster, controller.node).config
    cluster.cut_off(controller.node)
    changes = {"segment.bytes": "1024", "retention.ms": "1"}
    records = [ConfigSet(ConfigResourceType.TOPIC, "t", *each) for each in changes.items()]
    controller.broker.metadata.propose(encode_entry(records), lambda outcome, delta: None)
    settle(cluster, 10)
    restart(cluster, controller.node)
    log = log_on(cluster, controller.node)
    assert (log.config.segment_bytes, log.config.retention_ms) == (1024, usual.retention_ms)
    cluster.heal()
    settle(cluster, 10)
    assert log.config == usual


async def elections(cluster, partitions):
    """By broker, which of these partitions it comes to lead, in order."""
    elected, waiting = {node: [] for node in cluster.brokers}, set(partitions)
    while waiting:
        await cluster.sleep(1000)
        for broker in cluster.running():
            led = {each.partition for each in broker.broker.manager.running() if each.is_leader}
            elected[broker.node] += sorted(led & waiting)
            waiting -= led
    return elected


@pytest.mark.soak
@pytest.mark.parametrize("event", ["failover", "start"])
def test_partitions_in_use_get_their_leaders_before_the_idle_ones(event, monkeypatch):
    for limit in ("SLOTS", "SLOTS_MAX"):
        monkeypatch.setattr(f"raftlog.engine.campaigns.{limit}", 2)
    monkeypatch.setattr("raftlog.engine.campaigns.HOPELESS_MAX", 0)
    cluster, used = SimCluster(5, 3, whole_trace=False), range(54, 60)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 60, 3, {"retention.ms": "-1"}))
    settle(cluster)
    for number in used:
        cluster.run(client.produce("t", number, batch(-1, -1)))
    settle(cluster, 1)
    for broker in cluster.running()[: 1 if event == "failover" else None]:
        broker.kill()
    waiting = [number for number in range(60) if cluster.leader("t", number) is None]
    assert set(used) & set(waiting) and len(waiting) >= 15
    if event == "start":
        for broker in cluster.brokers.values():
            broker.start()
    for numbers in cluster.run(elections(cluster, waiting)).values():
        assert not set(used) & set(numbers[6:]), numbers


def cost_of_a_start(partitions):
    """Python calls of three brokers, and their calls to partitions' files by name, from their start
    until all idle partitions have leaders and are synced. It is the second start, as most are."""
    cluster = SimCluster(4, 3, whole_trace=False, settings={"log.cleaner.backoff.ms": "60000"})
    cluster.start()
    cluster.run(cluster.client().create_topic("t", partitions, 3))
    for _ in range(2):
        settle(cluster, 2)
        for broker in cluster.running():
            broker.kill()
        with cProfile.Profile() as profile:
            cluster.start()
            settle(cluster, 4)
    assert all(cluster.leader("t", number) for number in range(partitions))
    cost = Counter()
    for entry in profile.getstats():
        path = getattr(entry.code, "co_filename", "")
        if path.startswith(PRODUCT) and "/testing/" not in path:
            cost["calls"] += entry.callcount
        if path.endswith("storage/file_system.py") and not entry.code.co_name.startswith("_"):
            cost[entry.code.co_name] += entry.callcount
    return cost


@pytest.mark.soak
def test_what_a_start_costs_for_each_idle_replica():
    few, many = cost_of_a_start(4), cost_of_a_start(44)
    each = {name: (many[name] - few[name]) / (3 * 40) for name in many}
    assert each.pop("calls") <= 1200
    del each["finish_writes"]  # It only looks into memory.
    files = {"listdir": 1, "open": 1, "size": 2, "sync": 1}
    files |= {"pread": 3, "truncate": 1}  # to write the unsynced end of the sidecar again
    assert {name: round(count) for name, count in each.items() if round(count)} == files


def test_simulated_broker_may_restart_in_the_moment_of_its_failure():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.brokers[1]._failed("injected")
    cluster.brokers[1].start()
    settle(cluster, 1)
    assert cluster.world.endings == [(1, "injected")]
