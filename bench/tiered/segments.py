"""Memory and start of one broker, without and with a long list of remote segments.

The list is written into the stopped broker's log, as the entries of a restore. Its objects do not
exist: a start does not read them.
"""

import time
from functools import partial
from pathlib import Path
from statistics import median

from bench.cluster import topic_on
from bench.large.brokers import Brokers, heap_mib
from bench.large.growth import Start, cold_start
from bench.large.report import Report
from bench.large.sparse_segments import extend_logs
from bench.tiered.setting import TIERED, Sizes, running, tiers
from metadata.cluster.settings.tiering import RESTORE_FROM, RESTORE_OFFSETS
from partitions.broker.storage import PartitionLog
from partitions.broker.storage.remote.segments import PAGE_ROWS, RemoteSegment
from partitions.broker.storage.remote.tier import Uploaded
from partitions.broker.storage.states.controls import encode_tiering
from raftlog.storage import Checkpoint
from raftlog.types import Entry, EntryKind
from tests.kits.s3_server import S3Server

TOPIC = "long"
RECORDS, SEGMENT_BYTES = 1_000_000, 10**9
"""Of each segment."""
NOISE = 1.1
"""Starts that differ by less are taken for equal."""
QUIET_S = 1.0


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """Medians of starts without page cache. Memory is taken when the manifest is written."""
    with running(directory, 1) as (broker, server):
        offsets = f"0-{sizes.segments * RECORDS}"
        own = {**TIERED, RESTORE_FROM: f"none/{'0' * 32}", RESTORE_OFFSETS: offsets}
        topic_on(broker.bootstrap(), TOPIC, 1, 1, own)
        broker.wait_until_led(TOPIC)
        without = _starts(broker, server, sizes.rounds)
        broker.shut_down([1])
        (folder,) = {key.partition("/")[0] for key in server.objects}
        extend_logs(broker.data(1), TOPIC, partial(_name, f"{folder}/{'1' * 32}/0", sizes.segments))
        broker.heal()
        broker.wait_until_led(TOPIC)
        named = tiers(broker, TOPIC)[0]["remote_segments"]
        if named != sizes.segments:
            raise ValueError(f"the log names {named} segments")
        many = _starts(broker, server, sizes.rounds)
    memory = many.heap_mib - without.heap_mib
    report.at_most(f"memory for {named:,} remote segments", memory, "MiB", 50)
    report.at_most(
        "  a start with them, of that without",
        many.seconds / without.seconds,
        "x",
        NOISE,
        seconds=many.seconds,
        without=without.seconds,
    )


def _starts(broker: Brokers, server: S3Server, rounds: int) -> Start:
    found = []
    for _ in range(rounds):
        broker.shut_down([1])
        before = len(server.operations)
        start = cold_start(broker, TOPIC)
        broker.wait_for("a request to the store", partial(_was_asked, server, before))
        while (puts := server.operations.count("put")) != before:
            before = puts
            time.sleep(QUIET_S)
        found.append(start._replace(heap_mib=heap_mib(broker.pids[0])))
    return Start(*map(median, zip(*found, strict=True)))


def _was_asked(server: S3Server, before: int) -> bool:
    return len(server.operations) > before


def _name(prefix: str, count: int, log: PartitionLog, partitions: int) -> Checkpoint:
    log.files.tables.has_catalogs = lambda: True  # as in a broker of a new cluster
    now_ms = time.time_ns() // 1_000_000
    rest = 0, 0, SEGMENT_BYTES, now_ms, now_ms, 100_000, 0
    for first in range(0, count, PAGE_ROWS):
        numbers = range(first, min(count, first + PAGE_ROWS))
        rows = [RemoteSegment(prefix, n * RECORDS, (n + 1) * RECORDS, *rest) for n in numbers]
        index, term, offset = log.last()
        payload = encode_tiering(Uploaded(0, tuple(rows)))
        log.append([Entry(index + 1, term, EntryKind.CONTROL, offset, 0, payload)])
        log.committed(index + 1, offset)
    checkpoint = log.checkpoint()
    log.sync_job()()
    return checkpoint
