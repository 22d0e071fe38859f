"""The cost of fetches from many idle partitions, with and without a session (KIP-227)."""

from collections.abc import Sequence
from contextlib import closing

from bench.cluster import BenchCluster, becomes_idle
from bench.frames import address, client_of, metadata
from bench.table import say
from partitions.clients.kafka import ANY, Client
from partitions.clients.kafka.sockets import run
from partitions.protocol import wire

TOPIC = "idle"
PARTITIONS = 1500
"""A third of them are led by each broker."""
POLLS = 1000
FETCH_VERSION = 12
NO_SESSION = -1
PATIENCE_S = 120.0


def bench_sessions(cluster: BenchCluster) -> None:
    """Fetches that do not wait."""
    cluster.create_topic(TOPIC, PARTITIONS)
    first = address(cluster.bootstrap)
    (topic,) = metadata(first, [TOPIC]).topics
    parts = [part.partition_index for part in topic.partitions if part.leader_id == 1]
    with closing(client_of(first)) as client:
        full = [_fetch(parts, 0, NO_SESSION)] * POLLS
        session = run(client.send(ANY, _fetch(parts, 0, 0), version=FETCH_VERSION)).session_id
        changes = [_fetch([], session, epoch) for epoch in range(1, POLLS + 1)]
        costs_us = [_cost_us(cluster, client, polls) for polls in (full, changes)]
    for name, cost_us in zip(("full fetch", "fetch in a session"), costs_us, strict=True):
        say(name, idle_partitions=len(parts), broker_cpu_us=cost_us)
    say("  ratio", ratio=costs_us[1] / costs_us[0])


def _fetch(parts: Sequence[int], session: int, epoch: int) -> wire.fetch.FetchRequest:
    wanted = [
        wire.fetch.FetchPartition(partition=part, fetch_offset=0, partition_max_bytes=1 << 20)
        for part in parts
    ]
    return wire.fetch.FetchRequest(
        max_wait=0,
        min_bytes=1,
        max_bytes=1 << 20,
        session_id=session,
        session_epoch=epoch,
        topics=[wire.fetch.FetchTopic(topic=TOPIC, partitions=wanted)] if wanted else [],
    )


def _cost_us(
    cluster: BenchCluster, client: Client, polls: Sequence[wire.fetch.FetchRequest]
) -> float:
    """The first broker's time for each of these requests. New partitions keep it busy for a while
    after they have leaders, which must not be counted."""
    if not becomes_idle(cluster.pids, PATIENCE_S):
        raise SystemExit(f"the brokers are still busy after {PATIENCE_S:g} s")
    before = cluster.cpu_seconds()[0]
    for poll in polls:
        run(client.send(ANY, poll, version=FETCH_VERSION))
    return (cluster.cpu_seconds()[0] - before) / len(polls) * 1e6
