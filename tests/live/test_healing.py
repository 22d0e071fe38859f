"""Five brokers with automatic balancing heal under load, without an operator."""

import json
import shutil

import pytest

from tests.kits.live.cluster import running
from tests.kits.live.load import check_exactly_once, loading, read_all
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.guard]

PARTITIONS = 5
PATIENCE_S = 90.0
LOST, FULL, HEALTHY = 3, 4, {1, 2, 5}
SETTINGS = (
    "auto.replica.rebalance.enable=true",
    "auto.replica.rebalance.broker.failure.threshold.ms=2000",
    "log.scrub.interval.ms=1000",
)


@pytest.mark.usefixtures("short_sessions")
def test_a_lost_broker_a_full_disk_and_a_rotten_replica(tmp_path):
    with running(tmp_path / "cluster", nodes=5) as cluster:
        cluster.wait_ready()
        quorate = Command(cluster)

        def ask(words):
            return json.loads(quorate.succeeds(*words.split(), "-o", "json"))

        def layout():
            return [set(row["replicas"]) for row in ask("topic describe orders")]

        ask(f"topic create orders -p {PARTITIONS} -r 3 -c segment.ms=500")
        before = layout()
        quorate.succeeds("config", "set", "--cluster", *SETTINGS)
        number = next(at for at, nodes in enumerate(before) if not nodes & {LOST, FULL})
        with loading(cluster, "orders") as load:
            load.wait_for_progress("at first", PARTITIONS)
            (folder,) = cluster.root.glob(f"data/broker-1/data/partitions/*-orders-{number}")
            wait_for(lambda: len([*folder.glob("*.log")]) > 4, PATIENCE_S, "closed segments")
            assert layout() == before, "a healthy cluster makes no move"

            # The brokers share a disk, so one is made full by its minimum.
            minimum = shutil.disk_usage(tmp_path).free * 3 // 2
            ask(f"config set --broker {FULL} log.dirs.free.bytes.min={minimum}")
            cluster.kill(LOST)
            with min(folder.glob("*.log")).open("r+b") as file:
                file.seek(62)
                file.write(b"rot")
            log = cluster.brokers[1].log
            wait_for(lambda: b"partition offline" in log.read_bytes(), PATIENCE_S, "the scrub")

            def is_healed():
                status = json.loads(quorate("cluster", "status", "-o", "json").out)
                is_whole = not (status["under_replicated"] or status["leaderless"])
                has_votes = status["voters"] and LOST not in status["voters"]
                return is_whole and has_votes and layout() == [HEALTHY] * PARTITIONS

            wait_for(is_healed, PATIENCE_S, "full redundancy")
            cluster.kill(2)  # Now every partition needs its other two replicas.
            load.wait_for_progress("at last", PARTITIONS)
        check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))
