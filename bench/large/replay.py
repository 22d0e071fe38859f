"""One record in flight, beside four consumers that replay another topic from slow disks.

quorate and Apache Kafka have three brokers each, and take turns once they are warm.
"""

import os
import time
from collections import deque
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import chain
from pathlib import Path

from bench import kafka
from bench.cluster import topic_on
from bench.frames import address, coordinator
from bench.large import brokers, slow_disk
from bench.large import replay_clients as clients
from bench.large.brokers import ELECTIONS, process_figure
from bench.large.machine import bare_syncs, core_shares
from bench.large.report import GB, Pause, Report, Sizes, progress
from bench.rounds import Figures, in_turn

WARMING_ROUNDS_MAX = 5
FROM_DISK_MIN = 0.8
P50_ALONE, P99_ALONE, P50, P99 = "p50_ms, alone", "p99_ms, alone", "p50_ms", "p99_ms"
RATE, FROM_DISK = "mb_per_second", "read from the disk for each byte"
ON_THE_LOOP = "cores_busy", "cores_stolen", "loop_runs", "loop_waits_for_core", "bare_sleep_late_ms"


def disk_bytes(sizes: Sizes) -> float:
    """Three replicas in each system."""
    return 6 * sizes.replay_gb * GB


class _System:
    """A cluster with both topics."""

    def __init__(self, bootstrap: str, pids: Sequence[int], directory: Path, sizes: Sizes) -> None:
        self.pids = pids
        self._round_s, self._directory = sizes.round_s, directory
        a_batch_each = clients.OLD_PARTITIONS * clients.BATCH_RECORDS * clients.RECORD_BYTES
        batches = max(1, round(sizes.replay_gb * GB / a_batch_each))
        self._replay = bootstrap, directory, batches
        begin = time.monotonic()
        topic_on(bootstrap, clients.OLD, clients.OLD_PARTITIONS)
        topic_on(bootstrap, clients.NEW, clients.NEW_PARTITIONS)
        coordinator(address(bootstrap), clients.GROUP)  # creates a topic, with its elections
        clients.fill(bootstrap, batches)
        os.sync()
        slow_disk.evict(directory.glob(f"**/*{clients.OLD}-*/*"))
        progress(f"{directory.name} is filled", seconds=time.monotonic() - begin)
        self._producer = clients.OneInFlight(bootstrap)
        self._producer.measure(sizes.round_s, between_s=0)  # a JVM compiles after many calls

    def round(self) -> Figures:
        """Alone, then beside the consumers; at last a bare program beside them."""
        alone = self._producer.measure(self._round_s / 4)
        with clients.replaying(*self._replay) as consumed:
            first, begin, read = consumed(), time.monotonic(), self._read_bytes()
            with core_shares(self.pids) as shares:
                beside = self._producer.measure(self._round_s)
            replayed, seconds = consumed() - first, time.monotonic() - begin
            read = self._read_bytes() - read
            bare = bare_syncs(self._directory, self._round_s / 3)
        return {
            P50_ALONE: alone["p50_us"] / 1000,
            P99_ALONE: alone["p99_us"] / 1000,
            P50: beside["p50_us"] / 1000,
            P99: beside["p99_us"] / 1000,
            RATE: max(1, replayed) / seconds / 1e6,
            FROM_DISK: read / max(1, replayed),
            **shares,
            **bare,
        }

    def _read_bytes(self) -> int:
        return sum(process_figure(pid, "io", "read_bytes") for pid in self.pids)


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """Medians of the warm rounds; their longest pause; the elections of all."""
    is_slow = _try_disk(directory, report)
    with ExitStack() as stack:
        (directory / "kafka").mkdir()
        theirs = stack.enter_context(kafka.running(directory / "kafka"))
        ours = stack.enter_context(brokers.running(directory / "quorate", 3))
        systems = {
            "quorate": _System(ours.bootstrap(), ours.pids, directory / "quorate", sizes),
            "kafka": _System(theirs.bootstrap, theirs.pids, directory / "kafka", sizes),
        }
        if is_slow:
            stack.enter_context(slow_disk.limited(directory, [*ours.pids, *theirs.pids]))
        elections = sum(ours.metric(ELECTIONS))
        pauses: deque[list[Pause]] = deque(maxlen=sizes.rounds)

        def one_round(name: str, number: int) -> Figures:
            with ours.pauses() as meanwhile:
                figures = systems[name].round()
            progress(f"round {number}, {name}", **figures)
            if name == "quorate":
                pauses.append(meanwhile)
            return figures

        found = in_turn(systems, one_round, sizes.rounds, min(WARMING_ROUNDS_MAX, 2 * sizes.rounds))
        elections = sum(ours.metric(ELECTIONS)) - elections
    _tell(report, found, elections)
    machine = {figure: found[figure]["quorate"] for figure in ON_THE_LOOP}
    report.pause("beside the replay", list(chain(*pauses)), **machine)


def _try_disk(directory: Path, report: Report) -> bool:
    try:
        rate = slow_disk.measured_mb_per_second(directory)
    except OSError as error:
        report.note(f"NO SLOW DISK: this machine's own is used. A cgroup needs root: {error}")
        return False
    limit = slow_disk.BYTES_PER_SECOND // 10**6
    report.note(f"a cgroup limits each broker's reads to {limit} MB/s; a file: {rate:.0f} MB/s")
    return True


def _tell(report: Report, found: dict[str, Figures], elections: float) -> None:
    ours, theirs = ({f: each[name] for f, each in found.items()} for name in ("quorate", "kafka"))
    report.at_most(
        "one in flight beside four replays, p50 (3 x alone)",
        ours[P50],
        "ms",
        3 * ours[P50_ALONE],
        alone=ours[P50_ALONE],
        kafka=theirs[P50],
        kafka_alone=theirs[P50_ALONE],
        bare_sync=ours["bare_sync_median_ms"],
    )
    report.at_most(
        "  p99 (Kafka's)",
        ours[P99],
        "ms",
        theirs[P99],
        alone=ours[P99_ALONE],
        kafka_alone=theirs[P99_ALONE],
        bare_sync=ours["bare_sync_p99_ms"],
    )
    report.at_most("  elections", elections, "", 0)
    report.at_least(
        "throughput of the replay (Kafka's)",
        ours[RATE],
        "MB/s",
        theirs[RATE],
        share_from_disk=ours[FROM_DISK],
        kafka_share_from_disk=theirs[FROM_DISK],
    )
    if min(ours[FROM_DISK], theirs[FROM_DISK]) < FROM_DISK_MIN:
        report.note("  NOT COMPARABLE: much of the replay came from memory; raise REPLAY_GB")
