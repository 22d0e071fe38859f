"""Groups whose partitions the broker assigns, with librdkafka (`group.protocol=consumer`)."""

from collections.abc import Iterator

import pytest
from confluent_kafka import ConsumerGroupState, ConsumerGroupType

from tests.kits.live.cluster import Cluster, running
from tests.live.consumer_group import NOTHING, PATIENCE_S, SESSION_MS, commit, grouped

pytestmark = pytest.mark.live

CONSUMER = {"group.protocol": "consumer"}


@pytest.fixture(scope="module")
def quick_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three brokers that soon notice who is dead."""
    with pytest.MonkeyPatch.context() as environment:
        for name in ("SESSION", "MIN_SESSION"):
            environment.setenv(f"QUORATE_GROUP_CONSUMER_{name}_TIMEOUT_MS", str(SESSION_MS))
        with running(tmp_path_factory.mktemp("cluster")) as cluster:
            yield cluster


def test_members_join_leave_and_are_killed(quick_cluster: Cluster) -> None:
    with grouped(quick_cluster, "new", CONSUMER) as group:
        first, second = group.consumer(), group.consumer()
        group.poll_until(group.shared(3, 3), "three partitions each")
        group.write(300)
        group.poll_until(group.all_seen, "all records")
        assert len(group.seen) == 300, "each record went to one of them, once"
        commit(group, first)
        commit(group, second)
        group.close(first)
        group.poll_until(group.shared(6), "the other to have them all")
        killed = group.doomed()
        group.poll_until(lambda: len(second.assignment()) == 3, "a third to have its share")
        killed.kill()
        killed.wait(PATIENCE_S)
        group.poll_until(group.shared(6), "the dead member's session to end")
        group.write(60)
        group.poll_until(group.all_seen, "the new records")
        described = group.admin.describe_consumer_groups(["new"])["new"].result(10)
        assert described.state is ConsumerGroupState.STABLE
        assert described.type is ConsumerGroupType.CONSUMER
        group.close(second)
        assert group.admin.delete_consumer_groups(["new"])["new"].result(10) is None
        assert set(group.committed().values()) == {NOTHING}


@pytest.mark.soak
def test_the_coordinator_is_killed(quick_cluster: Cluster) -> None:
    with grouped(quick_cluster, "moved", CONSUMER) as group:
        consumers = [group.consumer() for _ in range(2)]
        group.poll_until(group.shared(3, 3), "three partitions each")
        group.write(60)
        group.poll_until(group.all_seen, "all records")
        dead = group.coordinator()
        quick_cluster.kill(dead)
        group.write(60)
        group.poll_until(group.all_seen, "records written after it")
        assert len(group.seen) == 120, "members kept their positions"
        for consumer in consumers:
            commit(group, consumer)
        assert sum(group.committed().values()) == 120
        quick_cluster.start(dead)
        quick_cluster.wait_ready()


def test_a_regular_expression_finds_topics(quick_cluster: Cluster) -> None:
    with grouped(quick_cluster, "pattern", CONSUMER) as group:
        group.write(60)
        group.consumer(subscribe=False).subscribe([f"^{group.topic[:-2]}.*"])
        group.poll_until(group.all_seen, "all records")


def test_a_group_changes_its_protocol_while_it_is_read(quick_cluster: Cluster) -> None:
    with grouped(quick_cluster, "mixed") as group:

        def kind() -> ConsumerGroupType:
            (found,) = [
                each
                for each in group.admin.list_consumer_groups().result(10).valid
                if each.group_id == group.name
            ]
            kind: ConsumerGroupType = found.type
            return kind

        old = [group.consumer(), group.consumer()]
        group.poll_until(group.shared(3, 3), "two members of the classic protocol")
        group.write(60)
        group.poll_until(group.all_seen, "all records")
        assert kind() is ConsumerGroupType.CLASSIC
        for consumer in old:
            commit(group, consumer)
        group.settings = CONSUMER
        new = group.consumer()
        group.poll_until(group.shared(2, 2, 2), "a third one of the new protocol")
        assert kind() is ConsumerGroupType.CONSUMER
        group.write(60)
        group.poll_until(group.all_seen, "new records")
        for consumer in (*old, new):
            commit(group, consumer)
        group.close(new)
        group.poll_until(group.shared(3, 3), "the others to have its partitions")
        assert kind() is ConsumerGroupType.CLASSIC
        group.write(60)
        group.poll_until(group.all_seen, "the last records")
        assert len(group.seen) == 180, "each record was read once"
