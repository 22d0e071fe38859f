"""A second cluster on snapshots of a simulated cluster's volumes, with the same object store."""

from random import Random

from partitions.broker.storage.remote.folders import cluster_prefix, marker_key
from partitions.testing.broker import CLUSTER_ID
from partitions.testing.cluster import SimCluster

_STEP_US = 5_000


class ClonedCluster:
    """A second cluster that runs on snapshots of the original's disks, and shares its object store.

    It has a network of its own, and its clock follows the original's.
    """

    def __init__(self, original: SimCluster, random: Random, *, frozen: bool = True) -> None:
        """Build the second cluster from snapshots of the disks of all running brokers of
        `original`, taken at one moment. Unless `frozen`, the snapshots lack what was not synced."""
        self.cluster = SimCluster(original.seed, len(original.brokers), whole_trace=False)
        self.changes: list[str] = []
        """The keys that this second cluster has written or deleted in the shared object store. The
        objects with which brokers check that they reach the same store are left out."""
        self.removed: list[str] = []
        self._original = original
        self._has_ended = False
        for node, broker in self.cluster.brokers.items():
            source = original.brokers[node]
            broker.kept_down = not source.running
            if source.running:
                disk = source.disk.copy(Random(random.random()), frozen=frozen)
                broker.take_over(source, disk)
                broker.settings = dict(broker.settings)
        bucket, shared = self.cluster.world.bucket, original.world.bucket
        bucket.objects, bucket.modified_ms = shared.objects, shared.modified_ms
        bucket.on_change = self._changed

    def start(self) -> None:
        """Start the cloned brokers. From now on they advance whenever the original's simulation
        does."""
        self._keep_pace()
        self.cluster.start()

    def end(self) -> None:
        """Freeze this second cluster: its virtual time no longer advances with the original's."""
        self._has_ended = True

    def _keep_pace(self) -> None:
        if not self._has_ended:
            clock = self._original.reactor
            self.cluster.reactor.run_until(clock.now_us())
            clock.post_at(clock.now_us() + _STEP_US, self._keep_pace)

    def _changed(self, key: str, data: bytes | None) -> None:
        if key != marker_key(CLUSTER_ID) and not key.startswith(
            f"{cluster_prefix(CLUSTER_ID)}/proofs/"
        ):
            self.changes.append(key)
            if data is None and key.endswith((".log", ".index")):
                self.removed.append(key)
