"""How long a group cannot commit after its coordinator is killed, with and without old markers.

The markers are written with WriteTxnMarkers, since a million transactions would take hours. They
are what compaction leaves of transactions whose offsets were committed again later.
"""

import signal
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

import click

from bench.cluster import BenchCluster, running
from bench.frames import COMMIT_VERSION
from bench.goals.builds import COMPILED, PLAIN, RELEASE, build
from bench.table import say
from partitions.broker.coordinators.runtime.coordinators import partition_for
from partitions.broker.coordinators.transactions.transaction import BUMPS_EPOCH
from partitions.clients.kafka import (
    Client,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
)
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.wire import write_txn_markers as schema

GROUP = "application"
COORDINATOR = CoordinatorDestination(GROUP)
INPUT = TopicPartition("input", 0)
PRODUCERS = 500
"""One request has a marker of each."""
PATIENCE_S = 300.0
SETTLE_S = 3.0
"""The time for a restarted broker to catch up."""


def _write_markers(client: Client, count: int) -> None:
    (metadata,) = run(client.metadata([CONSUMER_OFFSETS])).topics
    partition = TopicPartition(CONSUMER_OFFSETS, partition_for(GROUP, len(metadata.partitions)))
    topic = schema.WritableTxnMarkerTopic(
        name=CONSUMER_OFFSETS, partition_indexes=[partition.partition]
    )
    with click.progressbar(range(0, count, PRODUCERS), label="writing markers") as starts:
        for epoch, written in enumerate(starts, 1):
            markers = [
                schema.WritableTxnMarker(
                    producer_id=producer_id,
                    producer_epoch=epoch,
                    transaction_result=True,
                    topics=[topic],
                    transaction_version=BUMPS_EPOCH,
                )
                for producer_id in range(min(PRODUCERS, count - written))
            ]
            request = schema.WriteTxnMarkersRequest(markers=markers)
            run(client.request(COORDINATOR, request, idempotent=True))
    end = run(offsets.list_offsets(client, {partition: offsets.LATEST}))[partition]
    if isinstance(end, Exception) or end.offset < count:
        raise SystemExit(f"the log does not have {count} markers: its end is {end}")


def _compact(cluster: BenchCluster) -> None:
    command = [sys.executable, "-m", "cli.main", "topic", "compact", CONSUMER_OFFSETS, "--now"]
    command += ["--bootstrap-server", cluster.bootstrap, "--wait", f"{PATIENCE_S:g}"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def _commit(client: Client) -> None:
    request = offsets.commit_request(GROUP, {INPUT: 0})
    run(client.request(COORDINATOR, request, version=COMMIT_VERSION, idempotent=True))


def _failover_s(cluster: BenchCluster, client: Client) -> float:
    _commit(client)
    node = run(client.coordinator(COORDINATOR))
    cluster.kill(node)
    began = time.monotonic()
    _commit(client)
    took_s = time.monotonic() - began
    run(client.metadata([], cluster.addresses[node]))  # retried until the broker is back
    time.sleep(SETTLE_S)
    return took_s


@click.command(
    help=__doc__,
    epilog="Example: python -m bench.markers plain --markers 10000 --trials 1",
    context_settings={"show_default": True},
)
@click.argument("side", type=click.Choice([COMPILED, PLAIN, RELEASE]), default=COMPILED)
@click.option("--markers", type=click.IntRange(1, 10**7), default=10**6, help="Old markers.")
@click.option("--trials", type=click.IntRange(1), default=3, help="Kills for each median.")
def main(side: str, markers: int, trials: int) -> None:
    """Kill the coordinator; write the markers and compact; and kill it again."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    retry = RetryPolicy(PATIENCE_S, backoff_s=0.02)
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder,
        running(Path(folder), environment=build(side, Path(folder)).environment) as cluster,
        closing(Client(Sockets("bench"), list(cluster.addresses.values()), retry=retry)) as client,
    ):
        cluster.create_topic(INPUT.topic, 1)
        for count in (0, markers):
            if count:
                _write_markers(client, count)
                _compact(cluster)
            times_s = [_failover_s(cluster, client) for _ in range(trials)]
            say(f"{count:,} old markers", commit_after_s=median(times_s), at_most_s=max(times_s))


def bench_markers() -> None:
    """Run as a part of `bench.run`."""
    main.main([], "python -m bench.markers", standalone_mode=False)


if __name__ == "__main__":
    main()
