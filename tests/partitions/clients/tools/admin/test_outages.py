"""Health is not `ok` while a client could not write, read or join a group."""

from dataclasses import replace

import pytest

from cli.servers.console import advice
from cli.servers.console.health import Health
from jepsen.simulated.mistakes import until
from partitions.broker.assembly.operations import facts_of
from partitions.broker.ops.health import readiness
from partitions.broker.ops.outages import of_listeners
from partitions.broker.storage.compaction.job import CompactionFailure
from partitions.clients.kafka import ClientError, TopicPartition, offsets
from partitions.clients.tools.admin.health import summarize, verdict
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.network import US
from raftlog.testing.disk import VirtualDisk
from raftlog.volumes import Volume
from tests.kits.broker.storage import batch
from tests.partitions.clients.tools.admin.health_answers import AT, WELL, asked, topic
from tests.partitions.clients.tools.admin.health_reports import document


def wait(cluster: SimCluster, duration_us: int) -> None:
    cluster.run(until(cluster, lambda: False, duration_us))


def can_write(cluster: SimCluster) -> bool:
    client = cluster.client()
    client.patience_us = 3 * US
    try:
        cluster.run(client.produce("t", 0, batch(-1, -1)))
    except ClientError:
        return False
    return True


def health(quorate) -> tuple[str, str]:
    found = document(quorate, "cluster health")[1]
    return found["verdict"], "\n".join(found["reasons"])


@pytest.mark.parametrize(
    ("filled", "free_share", "expected"),
    [
        (1, 0.4, "degraded"),
        (2, 0.9, "degraded"),
        (2, 0.4, "unavailable"),
        (3, 0.9, "unavailable"),
    ],
)
def test_full_disks_are_an_outage_just_when_writes_fail(
    quorate, simulated, filled, free_share, expected
):
    simulated.run(simulated.client().create_topic("t", 1, 3))
    assert can_write(simulated)
    leader = simulated.leader("t", 0)
    for broker in sorted(simulated.running(), key=lambda each: each is leader)[:filled]:
        free = int(free_share * broker.broker.manager.disk_space().minimum)
        broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free
    wait(simulated, 3 * US)
    word, reasons = health(quorate)
    assert word == expected and "disk is nearly full" in reasons
    assert can_write(simulated) == (expected == "degraded")
    for broker in simulated.running():
        broker.disk.capacity_bytes = None
    wait(simulated, 5 * US)
    assert health(quorate) == ("ok", "")


def test_health_says_that_groups_have_stopped(quorate, simulated):
    client, position = simulated.client(), {TopicPartition("t", 0): 1}
    simulated.run(client.create_topic("t", 12, 3))
    simulated.run(offsets.commit(client, "g", position))
    for broker in simulated.running():
        free = int(0.37 * broker.broker.manager.disk_space().minimum)
        broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free
    wait(simulated, 3 * US)
    client.patience_us = 3 * US
    with pytest.raises(ClientError):
        simulated.run(offsets.commit(client, "g", position))
    word, reasons = health(quorate)
    assert word == "unavailable" and "groups and transactions have stopped on broker" in reasons


def test_a_partition_below_its_minimum_is_an_outage(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 1, 3, {"min.insync.replicas": "3"}))
    simulated.brokers[3].kill()
    wait(simulated, 3 * US)
    word, reasons = health(quorate)
    assert word == "unavailable" and "min.insync.replicas: t-0" in reasons
    assert not can_write(simulated)


@pytest.mark.parametrize("simulated", [{"offsets.topic.replication.factor": "4"}], indirect=True)
def test_health_finds_that_no_group_can_be_formed_and_writes_nothing(quorate, simulated):
    wait(simulated, US)
    rounds = [each.broker.engine.wal.last_round for each in simulated.running()]
    word, reasons = health(quorate)
    assert word == "unavailable" and reasons.count("lower offsets.topic.replication.factor") == 1
    assert rounds == [each.broker.engine.wal.last_round for each in simulated.running()]


@pytest.mark.parametrize("finding", ["stuck", "incomplete"])
def test_what_the_reconciler_cannot_reach_degrades_health(quorate, simulated, monkeypatch, finding):
    wait(simulated, US)
    assert health(quorate) == ("ok", "")
    reconciler = simulated.controller().broker.control.reconciler
    monkeypatch.setattr(reconciler, finding, lambda: {"t-0 waits": "t"})
    assert health(quorate) == ("degraded", "t-0 waits")


def test_an_address_at_which_another_broker_answers_is_an_outage_for_its_leaderships():
    found = summarize(asked(*[replace(WELL, node=node) for node in (1, 2, 1)]))
    assert verdict(found) == "unavailable"
    assert "broker 1 responds" in found["brokers"][2]["reason"]
    follower = replace(WELL, topics=(topic(1, 2),))
    assert verdict(summarize(asked(*[replace(follower, node=n) for n in (1, 2, 1)]))) == "degraded"


def test_the_console_names_an_outage():
    found = summarize(asked(*[replace(WELL, outages=("groups do not work",))] * 3))
    status = advice.status(Health(verdict(found), found, (), {}, {}, frozenset()), "a:1")
    assert status.sentence == "Groups do not work; some requests of clients fail."


def test_a_shared_address_is_found_although_brokers_do_not_say_who_they_are():
    view = replace(WELL, brokers=AT | {3: AT[1]})
    found = summarize({AT[1]: view, AT[2]: view})
    assert verdict(found) == "unavailable"
    assert "advertised.listeners" in found["brokers"][2]["reason"]


@pytest.mark.parametrize(("host", "count"), [("kafka.example", 1), ("localhost", 0)])
def test_brokers_find_a_shared_address_on_any_listener(simulated, host, count):
    image, brokers = simulated.controller().broker.metadata.image, {}
    for node, broker in image.brokers.items():
        (own,) = broker.registration.listeners
        listeners = own, own._replace(name="OUTSIDE", host=host, port=19092)
        registration = replace(broker.registration, listeners=listeners)
        brokers[node] = replace(broker, registration=registration)
    assert len(list(of_listeners(replace(image, brokers=brokers)))) == count


def test_a_broker_with_another_name_for_its_listener_is_named(quorate, simulated, monkeypatch):
    first = simulated.brokers[1]
    assert first.broker.setup_problems() == []
    simulated.brokers[3].crash()
    monkeypatch.setattr("partitions.testing.broker.LISTENER", "INSIDE")
    simulated.brokers[3].start()
    monkeypatch.setattr("partitions.testing.broker.LISTENER", "PLAINTEXT")
    wait(simulated, 15 * US)
    (problem,) = first.broker.setup_problems()
    assert problem.startswith("broker 3 has no listener PLAINTEXT, only INSIDE")
    assert problem in health(quorate)[1]
    assert first.broker.warnings() == []  # They would raise an alert.


@pytest.mark.parametrize("node", [1, 2, 3])
def test_an_election_is_no_outage_and_a_lost_majority_is(quorate, simulated, node):
    simulated.run(simulated.client().create_topic("t", 3, 3))
    wait(simulated, 2 * US)
    simulated.brokers[node].kill()
    assert health(quorate)[0] == "degraded"
    simulated.brokers[node % 3 + 1].kill()
    assert health(quorate)[0] == "unavailable"


def test_health_and_readiness_name_inodes(quorate, simulated, monkeypatch):
    without_inodes = Volume(1 << 40, 1 << 39, 500, 20)
    monkeypatch.setattr(VirtualDisk, "volume", lambda *_: without_inodes, raising=False)
    wait(simulated, 3 * US)
    for text in (health(quorate)[1], str(readiness(facts_of(simulated.brokers[1].broker)))):
        assert "too few free inodes" in text and "free.bytes.min" not in text


def test_health_warns_until_a_compaction_succeeds(quorate, simulated, monkeypatch):
    def fail(job, done):
        compactions._reactor.call_soon(lambda: done(CompactionFailure("no memory", False)))

    def warns():
        wait(simulated, 35 * US)
        return "compaction fails on broker 1" in str(document(quorate, "cluster health")[1])

    compactions, client = simulated.brokers[1].broker.upkeep.compactions, simulated.client()
    monkeypatch.setattr("partitions.broker.replicas.compaction.RETRY_US", US)
    keyed = build_batch(
        [Record(key=b"k", value=b"v")], base_timestamp=compactions._reactor.wall_ms()
    )
    settings = {"cleanup.policy": "compact", "segment.ms": "1000"}
    simulated.run(client.create_topic("t", 1, 3, settings))
    with monkeypatch.context() as patch:
        patch.setattr(compactions._compactor, "start", fail)
        simulated.run(client.produce("t", 0, bytes(keyed)))
        assert warns()
    assert not warns()
