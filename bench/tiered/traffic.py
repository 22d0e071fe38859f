"""Producers while segments are uploaded, and consumers that replay from a store 50 ms away."""

import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from bench.cluster import client, cpu_of, delete_topics, topic_on
from bench.large.brokers import Brokers
from bench.large.report import GB, Report, progress
from bench.rounds import Figures, in_turn
from bench.tiered.setting import RECORD_BYTES, TIERED, Sizes, fill, running, tiers

PARTITIONS, OLD_PARTITIONS = 6, 4
SEGMENT_BYTES = 16 * 1024 * 1024
"""Small, so that uploads go on throughout a short round."""
REQUEST_S = 0.05
OLD, NEW = "old", "new"
USERS = ("loops", "threads", "store")


def producing(directory: Path, sizes: Sizes, report: Report) -> None:
    """Records of 1 KiB at full speed, three replicas, in turn with and without tiering. The
    store has TLS, as those of the clouds do."""
    with running(directory, 3, tls=True) as (cluster, server):
        server.keeps_parts = False
        bootstrap = cluster.bootstrap()

        def one_round(side: str, number: int) -> Figures:
            topic, own = f"t{number}", TIERED if side == "tiered" else {}
            topic_on(bootstrap, topic, PARTITIONS, 3, {**own, "segment.bytes": str(SEGMENT_BYTES)})
            cluster.wait_until_led(topic)
            options = {"bootstrap": bootstrap, "topic": topic, "partitions": PARTITIONS}
            before = _processor_s(cluster)
            made = client(mode="produce", size=1024, seconds=sizes.round_s, **options)
            after, mb = _processor_s(cluster), max(1, made["delivered"]) * 1024 / 1e6
            costs = {name: 1000 * (after[name] - before[name]) / mb for name in USERS}
            uploaded = sum([each["remote_bytes"] for each in tiers(cluster, topic)]) if own else 0
            delete_topics(bootstrap, [topic])
            figures = {"mb_per_second": made["mb_per_second"], "uploaded": uploaded / 1e6 / mb}
            progress(f"trial {number}, {side}", **figures, **costs)
            return figures | costs

        found = in_turn(("local", "tiered"), one_round, sizes.rounds, 1)
    rates = found["mb_per_second"]
    report.at_least(
        "producing while uploading, of that without",
        rates["tiered"] / rates["local"],
        "x",
        0.85,
        mb_per_second=rates["tiered"],
        without=rates["local"],
        share_uploaded=found["uploaded"]["tiered"],
    )
    for side in ("local", "tiered"):
        used = [f"{name} {found[name][side]:.1f}" for name in USERS]
        report.note(f"  ms of processor for each MB, {side}: {', '.join(used)}")
    if found["uploaded"]["tiered"] < 0.5:
        report.note("  NOT COMPARABLE: most records were not uploaded in the trial; raise ROUND_S")


def _processor_s(cluster: Brokers) -> dict[str, float]:
    """Of each of USERS so far. `threads` are the brokers' other than those of their loops."""
    loops_ns = [Path(f"/proc/{pid}/schedstat").read_text().split()[0] for pid in cluster.pids]
    loops = sum(map(int, loops_ns)) / 1e9
    times = loops, sum(map(cpu_of, cluster.pids)) - loops, time.process_time()
    return dict(zip(USERS, times, strict=True))


def replaying(directory: Path, sizes: Sizes, report: Report) -> None:
    """One broker leads the old topic. One record in flight goes to all three."""
    with running(directory, 3) as (cluster, server):
        records = _store_old(cluster, sizes)
        cluster.create_topic(NEW, PARTITIONS)
        server.delay_s = REQUEST_S
        options = {"bootstrap": cluster.bootstrap(), "topic": NEW, "partitions": PARTITIONS}
        options["skip"] = 5  # a short round on a busy machine has few records
        alone, beside, rates, fetched = [], [], [], []
        for _ in range(sizes.rounds):
            alone.append(client(mode="latency", size=100, seconds=sizes.round_s / 2, **options))
            sent = server.sent_bytes
            with _replay(cluster, records) as replayed:
                time.sleep(sizes.round_s)
            rates.append(replayed["mb_per_second"])
            fetched.append((server.sent_bytes - sent) / replayed["bytes"])
            with _replay(cluster, records):
                beside.append(client(mode="latency", size=100, seconds=sizes.round_s, **options))
            progress("round", mb_per_second=rates[-1], alone=alone[-1], beside=beside[-1])
    p50, p99 = (
        [median([each[figure] for each in side]) / 1000 for side in (alone, beside)]
        for figure in ("p50_us", "p99_us")
    )
    what = "one in flight beside a remote replay, p50, of that alone"
    times = {"ms": p50[1], "alone": p50[0], "p99_ms": p99[1], "p99_alone": p99[0]}
    report.at_most(what, p50[1] / p50[0], "x", 3, **times)
    what = "remote replay from one broker, 50 ms for each request"
    report.at_least(what, median(rates), "MB/s", 100, read_for_each_byte=median(fetched))
    if median(fetched) < 0.9:
        report.note("  NOT COMPARABLE: much of the replay came from memory; raise REPLAY_GB")


def _store_old(cluster: Brokers, sizes: Sizes) -> int:
    """The number of records in each partition that are only in the store."""
    segment_bytes = round(sizes.replay_gb * GB / OLD_PARTITIONS / 4)
    own = {**TIERED, "segment.bytes": str(segment_bytes), "local.retention.bytes": "0"}
    new = NewTopic(OLD, OLD_PARTITIONS, replica_assignment=[[1]] * OLD_PARTITIONS, config=own)
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap()})
    admin.create_topics([new])[OLD].result(30)
    cluster.wait_until_led(OLD)
    fill(cluster, OLD, OLD_PARTITIONS, 1.05 * sizes.replay_gb * GB, RECORD_BYTES)

    def is_remote() -> bool:
        found = tiers(cluster, OLD)
        return all(not t["lag_segments"] and t["local_start"] == t["remote_end"] > 0 for t in found)

    cluster.wait_for("the uploads", is_remote, 0.2)
    return int(min([each["local_start"] for each in tiers(cluster, OLD)]))


@contextmanager
def _replay(cluster: Brokers, records: int) -> Iterator[dict[str, float]]:
    """A consumer has got its first records. After the block, the result has its figures."""
    command = [sys.executable, "-m", __name__, cluster.bootstrap(), str(records)]
    figures: dict[str, float] = {}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            if not process.stdout.readline():
                raise ChildProcessError("the replaying consumer got no records")
            yield figures
            figures |= json.loads(process.communicate(timeout=60)[0])
        finally:
            process.kill()


def _consume(bootstrap: str, records: int) -> None:
    """librdkafka with its defaults, but for a short pause at a full queue, until stdin ends. A
    partition begins again where its local part begins."""
    settings = {"group.id": "replay", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    consumer.assign([TopicPartition(OLD, number, 0) for number in range(OLD_PARTITIONS)])
    if not consumer.consume(1, 60):
        os._exit(1)
    print(flush=True)
    count, begin = 0, time.monotonic()
    while not select.select([0], [], [], 0)[0]:
        for message in consumer.consume(500, 0.05):
            offset, partition = message.offset() or 0, message.partition() or 0
            count += message.error() is None and offset < records
            if offset == records - 1:
                consumer.seek(TopicPartition(OLD, partition, 0))
    size = max(1, count * RECORD_BYTES)
    figures = {"bytes": size, "mb_per_second": size / (time.monotonic() - begin) / 1e6}
    print(json.dumps(figures), flush=True)
    os._exit(0)  # closing a consumer with a full queue takes long


if __name__ == "__main__":
    _consume(sys.argv[1], int(sys.argv[2]))
