"""Followers that need compacted entries get the leader's files, and serve the same records."""

import pytest

from raftlog.engine import snapshot_transfer
from tests.partitions.sim.compacted_replicas import (
    ALL,
    caught_up,
    compact_on,
    records,
    replica_of,
    started,
    write,
)
from tests.partitions.sim.topic_kit import SECOND_US, leader_of


@pytest.mark.parametrize("interrupted", [False, True])
def test_a_follower_that_was_away_gets_compacted_files(
    interrupted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", 500)
    cluster, client = started(1, 20)
    leader = leader_of(cluster)
    away = next(broker for broker in cluster.running() if broker is not leader)
    away.kill()
    cluster.run(write(client, 20, 60))
    cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
    compact_on(cluster, leader)
    away.start()
    if interrupted:
        source = replica_of(cluster, leader)
        cluster.reactor.run_until(lambda: source.log.compacted.stream is not None)
        away.crash()
        cluster.run(write(client, 80, 30))
        cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
        compact_on(cluster, leader)
        away.start()
    caught_up(cluster)
    source, target = replica_of(cluster, leader), replica_of(cluster, away)
    assert target.log.snapshot() == source.log.snapshot()
    assert target.log.compacted.segments
    assert records(target) == records(source)
    before = records(target)
    assert len(before) < 40
    leader.kill()
    away.crash()
    away.start()
    cluster.run(write(client, 200, 1))
    assert records(replica_of(cluster, away))[: len(before)] == before


def test_entries_that_a_follower_still_needs_are_spared_for_a_while() -> None:
    cluster, client = started(2, 8)
    leader = leader_of(cluster)
    behind = next(broker for broker in cluster.running() if broker is not leader)
    replica = replica_of(cluster, leader)
    behind.broker.engine.refuse_entries(True)
    has = replica_of(cluster, behind).log.end
    cluster.run(write(client, 8, 4))
    replica.log.roll()
    assert replica.compactable(ALL).sources[-1].end <= has
    cluster.run(write(client, 12, 60))
    assert replica.compactable(ALL).sources[-1].end > has, "the log must not grow for ever"
    compact_on(cluster, leader)
    behind.broker.engine.refuse_entries(False)
    caught_up(cluster)
    assert records(replica_of(cluster, behind)) == records(replica)
