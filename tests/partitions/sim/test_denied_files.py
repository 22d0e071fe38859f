"""A start without access to any one file or folder of a data directory loses nothing."""

from contextlib import suppress

import pytest

from partitions.testing.logs import quiet_logs
from raftlog.errors import RaftError
from tests.kits.broker.damaged import BATCHES, SPAN, Damaged, write
from tests.kits.broker.recovery import content
from tests.kits.soak import first
from tests.partitions.broker.recover.salvaged import offsets_of
from tests.partitions.broker.replicas.returning import denied

ENDINGS = [".raft", ".wal", "metadata/snapshot", ".index", "/partitions", "/metadata", "/wal", ""]


@pytest.mark.parametrize("ending", first(3, ENDINGS))
def test_after_the_cure_all_records_are_served(ending):
    sample = Damaged("keys")
    names = [*content(sample.disk), "partitions", "metadata", "wal", sample.path]
    own = [x for x in names if x.startswith(sample.path) or not x.startswith("partitions/")]
    paths = [path for path in own if f"/{path}".endswith(ending)]
    assert paths
    for path in paths[-1:] if ending else paths:
        with quiet_logs():
            cluster = Damaged("keys").started()
            broker = cluster.brokers[1]
            cluster.run(write(cluster.client(), "keys", [BATCHES]))
            broker.crash()
            with denied(path), suppress(OSError, RaftError):
                broker.start()
                cluster.reactor.run_until(cluster.reactor.now_us() + 1_000_000)
            if broker.running:
                broker.crash()
            broker.disk.crash()
            broker.failure = None
            broker.start()
            found = cluster.run(offsets_of(cluster.client(), "keys"))
        assert found == [*range((BATCHES + 1) * SPAN)], path
