"""Consumer groups: real clients share topics, come and go, and brokers die under them."""

import asyncio
import shutil
import subprocess

import aiokafka
import kafka
import pytest

from tests.kits.live.cluster import Cluster
from tests.kits.live.command import COMMAND_S
from tests.live.consumer_group import NOTHING, PATIENCE_S, Group, commit, grouped

pytestmark = pytest.mark.live


def test_members_share_and_take_over_from_who_leaves_and_from_who_is_killed(
    shared_cluster: Cluster,
) -> None:
    with grouped(shared_cluster, "shared") as group:
        first, second = group.consumer(), group.consumer()
        group.poll_until(group.shared(3, 3), "three partitions each")
        group.write(300)
        group.poll_until(group.all_seen, "all records")
        assert len(group.seen) == 300, "each record went to one of them, once"
        first.commit(asynchronous=False)
        second.commit(asynchronous=False)
        group.close(first)
        group.poll_until(group.shared(6), "the other to have them all")
        killed = group.doomed()
        group.poll_until(lambda: len(second.assignment()) == 3, "a third to have its share")
        killed.kill()
        killed.wait(PATIENCE_S)
        group.poll_until(group.shared(6), "the dead member's session to end")
        group.write(60)
        group.poll_until(group.all_seen, "the new records")
        assert len(group.seen) == 360, "who took over went on where the others had committed"
        listed = group.admin.list_consumer_groups().result(10)
        assert not listed.errors
        assert "shared" in [each.group_id for each in listed.valid]
        group.close(second)
        deleted = group.admin.delete_consumer_groups(["shared"])["shared"]
        assert deleted.result(10) is None
        assert set(group.committed().values()) == {NOTHING}


@pytest.mark.guard
def test_the_coordinator_is_killed_and_the_group_goes_on(cluster: Cluster) -> None:
    with grouped(cluster, "orphans") as group:
        first, second = group.consumer(), group.consumer()
        group.poll_until(group.shared(3, 3), "three partitions each")
        group.write(120)
        group.poll_until(group.all_seen, "all records")
        for consumer in (first, second):
            consumer.commit(asynchronous=False)
        before = group.committed()
        assert sum(before.values()) == 120
        dead = group.coordinator()
        cluster.kill(dead)
        group.write(60)
        group.poll_until(group.all_seen, "records written after it")
        assert len(group.seen) == 180, "members kept their positions"
        for consumer in (first, second):
            commit(group, consumer)
        after = group.committed()
        assert sum(after.values()) == 180
        cluster.start(dead)
        cluster.wait_ready()
        cluster.kill_all()
        for broker_id in cluster.brokers:
            cluster.start(broker_id)
        cluster.wait_ready()
        assert group.committed() == after
        group.write(60)
        group.poll_until(group.all_seen, "records written after the restart")
        group.poll_until(group.shared(3, 3), "three partitions each again")


def test_kafka_python(shared_cluster: Cluster) -> None:
    with grouped(shared_cluster, "kafka-python") as group:
        group.write(60)
        servers = shared_cluster.bootstrap.split(",")

        def consumer() -> kafka.KafkaConsumer:
            return kafka.KafkaConsumer(
                group.topic,
                bootstrap_servers=servers,
                group_id=group.name,
                auto_offset_reset="earliest",
                enable_auto_commit=False,
                consumer_timeout_ms=int(PATIENCE_S * 1000),
            )

        first = consumer()
        assert len({(m.partition, m.offset) for m in (next(first) for _ in range(60))}) == 60
        first.commit()
        first.close()
        group.write(6)
        second = consumer()
        assert sorted(m.offset for m in (next(second) for _ in range(6))) == [10] * 6
        second.close()


async def read_in_two_halves(bootstrap: str, group: Group) -> list[int]:
    """aiokafka: offsets that a second consumer is given after a first one committed."""

    def consumer() -> aiokafka.AIOKafkaConsumer:
        return aiokafka.AIOKafkaConsumer(
            group.topic,
            bootstrap_servers=bootstrap,
            group_id=group.name,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
        )

    async with consumer() as first:
        for _ in range(60):
            await first.getone()
        await first.commit()
    await asyncio.to_thread(group.write, 6)
    async with consumer() as second:
        return [(await second.getone()).offset for _ in range(6)]


def test_aiokafka(shared_cluster: Cluster) -> None:
    with grouped(shared_cluster, "aiokafka") as group:
        group.write(60)
        work = asyncio.wait_for(read_in_two_halves(shared_cluster.bootstrap, group), COMMAND_S)
        assert asyncio.run(work) == [10] * 6


@pytest.mark.skipif(shutil.which("kcat") is None, reason="kcat is not installed")
def test_kcat(shared_cluster: Cluster) -> None:
    with grouped(shared_cluster, "kcat") as group:
        group.write(60)
        command = ["kcat", "-b", shared_cluster.bootstrap, "-q", "-X", "auto.offset.reset=earliest"]

        def read(count: int) -> list[str]:
            done = subprocess.run(
                [*command, "-c", str(count), "-G", group.name, group.topic],
                capture_output=True,
                check=True,
                timeout=COMMAND_S,
            )
            return done.stdout.decode().split()

        assert sorted(map(int, read(60))) == list(range(60))
        group.write(6)
        assert sorted(map(int, read(6))) == list(range(60, 66))
