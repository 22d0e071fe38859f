"""The loads on compacted topics: producing into one, and compacting it."""

import re
import time
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from bench.cluster import START_S
from bench.goals.brokers import KAFKA, PARTITIONS, SMALL, on_new_topic, run_client
from bench.goals.systems import Turn
from bench.reference import MIB
from bench.rounds import Figures

KEYS = 100_000
RECORDS_PER_TRIAL_S, RECORDS_MAX = 1_000_000, 2_000_000
"""How many records are compacted for each second of a trial, and at most. They fit one segment."""
SEGMENT_MS = 600_000
COMPACTED = {"cleanup.policy": "compact"}
POLL_S = 0.5


def produce(turn: Turn) -> Figures:
    """One producer at full speed. Brokers must decompress its batches, to check every key."""
    load = partial(
        run_client,
        turn.seconds,
        PARTITIONS,
        mode="keyed",
        size=SMALL,
        keys=KEYS,
        bootstrap=turn.system.address,
        librdkafka={"compression.type": "lz4", "enable.idempotence": True},
    )
    figures = on_new_topic(turn, PARTITIONS, load, COMPACTED)
    return figures | turn.cpu_per_mib(figures["delivered"] * SMALL)


def compact(turn: Turn) -> Figures:
    """The first compaction of one segment. With one replica, it has the machine for itself."""
    config = COMPACTED | {"segment.ms": str(SEGMENT_MS)}
    return on_new_topic(turn, 1, partial(_fill_and_compact, turn), config, replicas=1)


def _fill_and_compact(turn: Turn, topic: str) -> Figures:
    system = turn.system
    records = min(round(RECORDS_PER_TRIAL_S * turn.seconds), RECORDS_MAX)
    options = {"mode": "keyed", "size": SMALL, "keys": KEYS, "records": records}
    run_client(START_S, 1, topic, bootstrap=system.address, **options)
    is_kafka = turn.side == KAFKA
    paths = system.directory.glob("[0-9]*.log" if is_kafka else "data/*/broker.log")
    log_starts = {path: path.stat().st_size for path in paths}
    _roll(system.address, topic)
    end = time.monotonic() + START_S
    while time.monotonic() < end:
        time.sleep(POLL_S)
        text = "".join(_text_from(path, start) for path, start in log_starts.items())
        if figures := (kafkas_compaction if is_kafka else our_compaction)(text, topic):
            if figures["compacted_mib"] < records * SMALL / MIB:
                raise SystemExit(f"the compaction has not covered all {records} records: {figures}")
            return figures
    raise SystemExit(f"no broker has logged a compaction of {topic} within {START_S:g} s")


def _roll(bootstrap: str, topic: str) -> None:
    """Close the active segment, which no cleaner compacts, with a record of a later time."""
    producer = Producer({"bootstrap.servers": bootstrap})
    later_ms = time.time_ns() // 1_000_000 + 2 * SEGMENT_MS
    producer.produce(topic, b"", b"roll", timestamp=later_ms)
    producer.flush(START_S)


def _text_from(path: Path, start: int) -> str:
    with path.open("rb") as file:
        file.seek(start)
        return file.read().decode(errors="replace")


def kafkas_compaction(log: str, topic: str) -> Figures:
    """Return the size and the speed that Kafka's cleaner has logged, if it has. Its MB are MiB."""
    report = re.search(
        rf"cleaned log {topic}-0 .*\n\s*([\d,.]+) MB of log processed in .* \(([\d,.]+) MB/sec\)",
        log,
    )
    if report is None:
        return {}
    size, speed = (float(number.replace(",", "")) for number in report.groups())
    return {"compacted_mib": size, "mib_per_second": speed}


def our_compaction(log: str, topic: str) -> Figures:
    """Return the same figures from the log of a broker of quorate."""
    for line in re.findall(r"partition compacted.*\n", log):
        fields = dict(re.findall(r"(\w+)=(\S+)", line))
        if fields["topic"] == topic:
            size = int(fields["bytes_before"]) / MIB
            return {"compacted_mib": size, "mib_per_second": size / float(fields["seconds"])}
    return {}
