"""Real faults move the metrics that the alerts read. `test_alerts.py` tests the rules on them."""

import errno
import re
import socket
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.request import urlopen

import pytest
import trustme
from confluent_kafka import Producer
from cryptography import x509

from cli.monitoring.alerts import GROUPS
from jepsen.checkers.deliveries import REJECT
from jepsen.clients.client import Failed
from jepsen.simulated import client as suite
from jepsen.simulated.swarm.sick_brokers import SickBrokers
from jepsen.simulated.system import SimSystem
from metadata.store.metrics import collector
from metadata.store.operations import Put
from partitions.broker.assembly.operations import sources_of
from partitions.broker.coordinators.groups.offsets import CommittedGroups
from partitions.broker.ops.collector import scrape
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics
from partitions.broker.replicas.times import TimeKeeper
from partitions.clients.copy.metrics import exposition
from partitions.clients.kafka import CoordinatorDestination, TopicPartition, configs, offsets
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.broker import SimCompactor
from partitions.testing.object_store import Fate
from raftlog import free_ports
from raftlog.boundary import watching
from tests.kits.broker.tiering import GONE, ON
from tests.kits.clients.copies import COMPACTED, Site
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for
from tests.kits.store.virtual import VirtualStore
from tests.kits.strict_metrics import parse

SECOND_US = 1_000_000
NO_CLIENTS = ConnectionStatistics(*len(ConnectionStatistics._fields) * [0])
INTERNAL = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")


def total(page, name, **labels):
    """The sum of a scrape's samples that have these labels."""
    return sum(
        value
        for family in parse(page.decode()).values()
        for (sample, given), value in family.samples.items()
        if sample == name and labels.items() <= set(given)
    )


def page_of(broker):
    sources = sources_of(broker.broker, RequestCounters(), lambda: NO_CLIENTS)
    return b"".join(scrape(sources, openmetrics=False))


class Scraped:
    """A simulated cluster with the topic `t`. The broker that leads it at first is scraped."""

    def __init__(self, nodes=1, settings=None, topic=None):
        small = {f"{name}.replication.factor": str(nodes) for name in INTERNAL}
        small |= {f"{name}.num.partitions": "1" for name in INTERNAL}
        self.cluster = SimCluster(1, nodes, settings=small | (settings or {}), whole_trace=False)
        self.cluster.start()
        self.run = self.cluster.run
        self.client = self.cluster.client()
        self.run(self.cluster.all_alive())
        self.run(self.client.create_topic("t", 1, nodes, topic))
        self.write()
        self.broker = self.cluster.leader("t", 0)
        self.others = [each for each in self.cluster.running() if each is not self.broker]

    def write(self, count=1, topic="t", headers=(), client=None, **options):
        for _ in range(count):
            record = Record(key=b"k", value=bytes(1000), headers=headers)
            batch = build_batch([record], base_timestamp=self.cluster.reactor.wall_ms(), **options)
            self.run((client or self.client).produce(topic, 0, bytes(batch)))

    def wait(self, seconds):
        self.cluster.reactor.run_until(self.cluster.reactor.now_us() + seconds * SECOND_US)

    def metric(self, name, **labels):
        return total(page_of(self.broker), name, **labels)


def test_each_metric_of_an_alert_is_read_by_a_test_here():
    queries = " ".join(alert.query for alerts in GROUPS.values() for alert in alerts)
    needed = set(re.findall(r"(\w+)\{", queries)) - {"up"}  # Prometheus makes that one.
    read = set(re.findall(r'metric\("(\w+)"', Path(__file__).read_text()))
    assert needed
    assert needed - read == set()


def test_brokers_die():
    site = Scraped(3, topic={"min.insync.replicas": "3"})
    assert site.metric("quorate_build_info") == 1
    assert site.metric("quorate_partitions_under_min_isr") == 0
    assert site.metric("quorate_partitions_under_replicated") == 0
    assert site.metric("quorate_brokers_fenced") == 0

    site.others[0].kill()
    site.wait(15)
    assert site.metric("quorate_partitions_under_min_isr") == 1
    assert site.metric("quorate_partitions_under_replicated") == 1
    assert site.metric("quorate_brokers_fenced") == 1
    assert site.metric("quorate_metadata_controller") > 0
    assert site.metric("quorate_ready") == 1

    site.others[1].kill()
    site.wait(15)
    assert site.metric("quorate_metadata_controller") == -1
    assert site.metric("quorate_ready") == 0


def test_the_only_replica_of_a_partition_dies():
    site = Scraped(3)
    site.run(site.client.create_topic("single", 3, 1))
    site.wait(1)
    site.broker = site.cluster.controller()
    assert site.metric("quorate_cluster_partitions_offline") == 0
    site.cluster.brokers[site.broker.node % 3 + 1].kill()
    site.wait(15)
    assert site.metric("quorate_cluster_partitions_offline") == 1


def test_a_move_waits_for_its_new_replica():
    site = Scraped(3)
    site.run(site.client.reassign("t", 0, [site.broker.node, site.others[0].node]))
    site.wait(3)
    assert site.metric("quorate_partitions_reassigning") == 0
    site.others[1].kill()
    site.run(site.client.reassign("t", 0, [site.broker.node, site.others[1].node]))
    site.wait(3)
    site.broker = site.cluster.leader("t", 0)
    assert site.metric("quorate_partitions_reassigning") == 1


def test_a_broker_is_starved():
    story = SickBrokers(1, {})
    broker = story.cluster.brokers[2]
    assert total(page_of(broker), "quorate_health_warnings", cause="broker_slow") == 0
    story.starved.add(2)
    story.wait(25)
    assert total(page_of(broker), "quorate_health_warnings", cause="broker_slow") == 1


def test_too_few_brokers_for_the_offsets_of_groups():
    site = Scraped(settings={"offsets.topic.replication.factor": "3"})
    site.wait(60)
    assert site.metric("quorate_health_warnings", cause="no_group_coordinator") == 1


def test_the_disk_fills_up():
    site = Scraped(settings={"log.dirs.free.bytes.min": "10000000"})
    disk = site.broker.disk
    assert site.metric("quorate_disk_nearly_full") == 0
    assert site.metric("quorate_disk_free_min_bytes") == 10_000_000
    assert site.metric("quorate_disk_free_bytes") > 10_000_000
    disk.capacity_bytes = disk.root.used_bytes() + 9_000_000
    site.wait(3)
    assert site.metric("quorate_disk_nearly_full") == 1
    assert site.metric("quorate_disk_free_bytes") < 10_000_000
    assert site.metric("quorate_disk_size_bytes") == disk.capacity_bytes


def test_syncs_are_slow():
    site = Scraped()
    seconds_before = site.metric("quorate_wal_sync_seconds_sum")
    count_before = site.metric("quorate_wal_sync_seconds_count")
    site.broker.slow(lambda *_: 300_000, on_loop=True)
    site.write()  # Only this sync is on the loop. In a simulated thread, no time passes.
    seconds = site.metric("quorate_wal_sync_seconds_sum") - seconds_before
    count = site.metric("quorate_wal_sync_seconds_count") - count_before
    assert seconds / count == pytest.approx(0.3, rel=0.1)


def test_a_read_fails():
    site = Scraped(topic={"segment.bytes": "1024"})
    site.write(3)
    site.run(site.broker.stop())
    site.broker.start()
    site.wait(3)
    assert site.metric("quorate_disk_read_failures_total") == 0
    site.broker.disk.evict()
    site.broker.disk.fail_read()
    site.run(site.client.fetch("t", 0, 0))
    assert site.metric("quorate_disk_read_failures_total") == 1


def test_a_segment_is_damaged():
    site = Scraped(settings={"log.scrub.interval.ms": "1000"}, topic={"segment.bytes": "1024"})
    site.write(3)
    assert site.metric("quorate_replicas_offline") == 0
    folder = site.cluster.replicas("t", 0)[1].log.path
    site.broker.disk.flip_bit(f"{folder}/{0:020}.log", 500)
    site.wait(10)
    assert site.metric("quorate_replicas_offline") == 1


def test_a_compaction_cannot_write(monkeypatch):
    site = Scraped(settings={"log.cleaner.backoff.ms": "1000"}, topic=COMPACTED)
    assert site.metric("quorate_partitions_uncleanable") == 0
    compact = SimCompactor._run

    def without_space(*arguments):
        site.broker.disk.fail_write(code=errno.ENOSPC)
        compact(*arguments)

    monkeypatch.setattr(SimCompactor, "_run", without_space)
    site.write(4)
    site.wait(5)
    assert site.metric("quorate_partitions_uncleanable") == 1


def test_the_object_store_fails():
    settings = {"remote.log.storage.url": "s3://b", "remote.log.manager.task.interval.ms": "1000"}
    site = Scraped(settings=settings, topic=ON)
    site.wait(5)
    assert site.metric("quorate_remote_failing") == 0
    site.cluster.world.bucket.fate = lambda *_: Fate(effect_us=None, error=GONE)
    site.write(3)
    site.wait(60)
    assert site.metric("quorate_remote_failing") == 1


def test_a_periodic_task_raises(monkeypatch):
    site = Scraped(settings={"log.retention.check.interval.ms": "1000"})
    assert site.metric("quorate_contained_exceptions_total") == 0
    monkeypatch.setattr(TimeKeeper, "check", lambda self: 1 / 0)
    with watching(expected="duty retention") as contained:
        site.wait(2)
    assert site.metric("quorate_contained_exceptions_total") == len(contained) > 0


def test_a_coordinator_raises_whenever_it_loads(monkeypatch):
    site = Scraped()
    site.run(offsets.commit(site.client, "g", {TopicPartition("t", 0): 1}))
    assert site.metric("quorate_coordinator_failed") == 0
    site.run(site.broker.stop())
    monkeypatch.setattr(CommittedGroups, "apply", lambda self, change: 1 / 0)
    with watching(expected="coordinator"):
        site.broker.start()
        site.wait(10)
    partition = {"topic": "__consumer_offsets", "partition": "0"}
    assert site.metric("quorate_coordinator_failed", **partition) == 1
    assert site.metric("quorate_health_warnings", cause="coordinator_failed") == 1


def test_a_group_falls_behind():
    site = Scraped()
    site.run(offsets.commit(site.client, "g", {TopicPartition("t", 0): 1}))
    assert site.metric("quorate_group_lag") == 0
    assert site.metric("quorate_group_members") == 0
    join = wire.join_group.JoinGroupRequest(
        group_id="g",
        session_timeout=10_000,
        rebalance_timeout=2_000,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )
    join.member_id = site.run(site.client.send(CoordinatorDestination("g"), join)).member_id
    site.run(site.client.request(CoordinatorDestination("g"), join, wait_s=4))
    site.write(3)
    assert site.metric("quorate_group_lag", group="g") == 3
    assert site.metric("quorate_group_lag_records", group="g") == 3
    assert site.metric("quorate_group_committed_offset", group="g") == 1
    assert site.metric("quorate_group_members", group="g") == 1
    assert site.metric("quorate_group_rebalances_total", group="g") == 1
    site.wait(120)
    assert 120 <= site.metric("quorate_group_lag_age_seconds", group="g") <= 122
    assert 120 <= site.metric("quorate_group_stalled_seconds", group="g") <= 122


def test_a_share_group_lags_and_lacks_its_topic_for_dead_letters():
    site = Scraped()
    site.run(site.client.create_topic(suite.TOPIC, suite.PARTITIONS, 1))
    worker = SimSystem(site.cluster, 0).client("share", 1)

    async def insist(operation, value):
        while True:
            with suppress(Failed):
                return await worker.invoke(operation, value)
            await site.cluster.sleep(50_000)

    async def receive():
        await insist("subscribe", [0])
        await insist("send", [["send", 0, number] for number in range(5)])
        while not (await insist("poll", {"key": 0, "count": 5, "done": []}))["records"]:
            pass

    site.run(receive())
    assert site.metric("quorate_share_group_lag") == 5
    assert site.metric("quorate_share_group_deliveries_total") == 5
    assert site.metric("quorate_share_group_locked_records") == 5
    assert site.metric("quorate_share_group_backoff_records") == 0
    assert site.metric("quorate_dead_letters_stuck_seconds") == 0
    site.run(insist("acknowledge", {"key": 0, "done": [[0, REJECT]]}))
    site.wait(330)
    assert 300 < site.metric("quorate_dead_letters_stuck_seconds") <= 331
    assert 330 <= site.metric("quorate_share_group_lag_age_seconds") <= 335


def test_a_transaction_stays_open():
    site = Scraped()
    producer = site.cluster.transactional_producer("p")
    site.run(producer.start())
    site.run(producer.add([("t", 0)]))
    assert site.metric("quorate_partition_last_stable_offset_lag", topic="t") == 0
    producer_id, epoch = producer.identity
    site.write(
        client=producer,
        producer_id=producer_id,
        producer_epoch=epoch,
        base_sequence=0,
        transactional=True,
    )
    site.write(2)
    assert site.metric("quorate_partition_last_stable_offset_lag", topic="t") == 3
    assert site.metric("quorate_partition_last_stable_offset", topic="t") == 1


def test_the_target_refuses_a_delayed_record():
    site = Scraped()
    site.run(site.client.create_topic("later", 1, 1, {"delay.target.topic": "t"}))
    site.write(topic="later", headers=(("deliver-after", b"1s"),))
    assert site.metric("quorate_delay_kept_records") == 0
    assert site.metric("quorate_delay_refused_records_total") == 0
    smaller = {"t": {"max.message.bytes": "100"}}
    site.run(configs.alter(site.client, configs.ConfigOwnerType.TOPIC, smaller))
    site.wait(3)
    assert site.metric("quorate_delay_kept_records", topic="later") == 1
    assert site.metric("quorate_delay_refused_records_total") == 1


def test_a_mirror_lags_is_refused_and_stops():
    site = Site()
    (target,) = site.target.running()
    target.kill()
    target.settings["offset.metadata.max.bytes"] = "1"
    target.start()
    mirror = site.process().mirror()

    def metric(name):
        return total(exposition(mirror.progress, site.now_ms()), name)

    async def story():
        await site.topic("t")
        await site.write("t", b"a")
        await mirror.cycle()
        assert metric("quorate_copy_lag_seconds") < 10
        await site.sleep(10 * SECOND_US)
        assert metric("quorate_copy_lag_seconds") >= 10

        assert metric("quorate_copy_refused_changes") == 0
        commit = offsets.commit_request("g", {TopicPartition("t", 0): 1})
        commit.topics[0].partitions[0].committed_metadata = "too long for the target"
        await site.old.request(CoordinatorDestination("g"), commit, version=9, idempotent=True)
        await mirror.cycle()
        assert metric("quorate_copy_refused_changes") == 1

        assert metric("quorate_copy_faults_total") == 0
        assert metric("quorate_copy_stopped_topics") == 0
        await site.old.delete_topic("t")
        await site.topic("t")
        await site.write("t", b"other")
        await mirror.cycle()
        assert metric("quorate_copy_faults_total") == 1
        assert metric("quorate_copy_stopped_topics") == 1

    site.run(story())


def test_the_store_fills_up_and_loses_its_members():
    store = VirtualStore(1)
    leader = store.leader()
    first, second = [node for number, node in store.service.nodes.items() if number != leader]
    store.service.run(2)

    def metric(name):
        return total(collector.page(store.members[leader], "cluster"), name)

    assert metric("quorate_store_feature_level") > 0
    assert metric("etcd_server_quota_backend_bytes") == store.limits.quota_bytes
    size = metric("etcd_mvcc_db_total_size_in_bytes")
    store.do(leader, Put(b"a", bytes(10_000)))
    assert metric("etcd_mvcc_db_total_size_in_bytes") >= size + 10_000

    assert metric("etcd_network_active_peers") == 2
    first.kill()
    store.service.run(5)
    assert metric("etcd_network_active_peers") == 1
    assert metric("etcd_server_is_leader") == 1
    assert metric("etcd_server_has_leader") == 1
    second.kill()
    store.service.run(10)
    assert metric("etcd_server_has_leader") == 0


@pytest.mark.live
@pytest.mark.guard
def test_certificates_expire_and_clients_are_refused(tmp_path):
    began = time.time()
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    tomorrow = datetime.now(UTC) + timedelta(days=1)
    own = authority.issue_cert("127.0.0.1", not_after=tomorrow)
    own.private_key_and_cert_chain_pem.write_to_path(tmp_path / "own.pem")
    (admin,) = free_ports.pick(1)
    settings = (
        f"admin.listener=127.0.0.1:{admin}",
        "listener.security.protocol.map=CLOSED:SASL_PLAINTEXT,OPEN:SSL",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "ssl.client.auth=required",
        f"ssl.keystore.location={tmp_path / 'own.pem'}",
        f"ssl.truststore.location={tmp_path / 'ca.pem'}",
    )

    def metric(name, **labels):
        with urlopen(f"http://127.0.0.1:{admin}/metrics", timeout=60) as page:
            return total(page.read(), name, **labels)

    with sasl_broker(tmp_path, *settings) as broker:
        assert began - 5 < metric("process_start_time_seconds") < time.time() + 5
        trusted = x509.load_pem_x509_certificate(authority.cert_pem.bytes()).not_valid_after_utc
        expiry = metric("quorate_certificate_expiry_timestamp_seconds", listener="OPEN")
        assert expiry == int(tomorrow.timestamp())
        expiry = metric("quorate_truststore_expiry_timestamp_seconds", listener="OPEN")
        assert expiry == trusted.timestamp()

        assert metric("quorate_connections_refused_total") == 0
        with socket.create_connection(tuple(broker.open.split(":"))) as plain:
            plain.sendall(b"this is no handshake")
            wait_for(lambda: metric("quorate_connections_refused_total"), 60, "a refusal")

        assert metric("quorate_logins_failed_total") == 0
        stranger = {
            "bootstrap.servers": broker.closed,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "nobody",
            "sasl.password": "wrong",
        }
        with Producer(stranger):
            wait_for(lambda: metric("quorate_logins_failed_total"), 60, "a failed login")
