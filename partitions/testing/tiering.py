"""Checks invariants of tiered topics, on the simulated bucket and in the brokers' memory."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.folders import partition_prefix, topic_prefix
from partitions.broker.storage.remote.index import RemoteIndex
from partitions.broker.storage.remote.manifest import (
    RemoteManifest,
    decode_head,
    parse_head,
    read_manifest,
)
from partitions.broker.storage.remote.segments import RemoteSegment, parse_key
from partitions.broker.tiering.turns import RECENT_SEGMENTS
from partitions.object_stores.seam import PAGE_OBJECTS_MAX, ObjectStoreError
from partitions.testing.broker import CLUSTER_ID
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.object_store import MemoryBucket, MemoryObjectStore
from partitions.testing.tasks import Promise

_POLL_US = 50_000


class BucketWatch:
    """Watches the simulated object store, and raises Violation as soon as an uploaded segment is
    overwritten with other bytes, or is deleted while it is still in use. It is in use while a
    partition's log or its manifest (its list of segments in the object store) refers to it."""

    def __init__(self, cluster: SimCluster, topic: str) -> None:
        """Start watching the bucket. `topic` must exist, and its tiering must never be turned
        off."""
        self.uploads = self.removals = 0
        """How many of the topic's segments were uploaded to the bucket, and deleted from it."""
        self._cluster = cluster
        self._bucket = cluster.world.bucket
        self._topic = topic
        self._folder = folder_of(cluster, topic)
        self.loses: Callable[[], bool] = lambda: False
        """Decides whether a newly uploaded object is lost at once."""
        self._written: set[str] = set()
        self._starts = Counter[str]()
        """The highest log start offset seen so far, by the partition's folder in the bucket."""
        self._bucket.on_change = self._changed

    def note_log_start(self, key: str) -> None:
        """Remember the log start of the partition that `key` belongs to, when a broker requests the
        key's deletion.

        The deletion may take effect later, when no running broker knows the log start that
        justified it.
        """
        prefix = key.rpartition("/")[0]
        for replica in self._replicas(prefix):
            self._starts[prefix] = max(self._starts[prefix], replica.log_start_offset)

    def _replicas(self, prefix: str) -> list[PartitionReplica]:
        folder, _, number = prefix.rpartition("/")
        if folder != self._folder:
            return []
        return list(self._cluster.replicas(self._topic, int(number)).values())

    def _changed(self, key: str, data: bytes | None) -> None:
        self._cluster.world.note(-1, "removed" if data is None else "stored", key)
        name = parse_key(key)
        if name is None or name.suffix == "list" or not key.startswith(f"{self._folder}/"):
            return
        if data is not None:
            self.uploads += name.suffix == "log"
            if self._bucket.objects.get(key, data) != data:
                raise Violation(
                    "lost-object",
                    f"the object {key} is replaced by other bytes in the object store",
                )
            if key not in self._written and self.loses():
                self._bucket.vanished.add(key)
                reactor = self._cluster.reactor
                reactor.post_at(reactor.now_us(), partial(self._lose, key))
            self._written.add(key)
            return
        self.removals += name.suffix == "log"
        self.note_log_start(key)
        is_needed = name.end > self._starts[name.prefix]
        if is_needed and any(r.log.tier.segments.names(key) for r in self._replicas(name.prefix)):
            raise Violation(
                "lost-object",
                f"the object {key} is removed, and the log names it as a remote segment that is "
                "still needed",
            )
        if any(key in (each.data_key, each.index_key) for each in self._listed(name.prefix)):
            raise Violation(
                "lost-object",
                f"the object {key} is removed, and the manifest names it as a remote segment of "
                "its partition",
            )

    def _lose(self, key: str) -> None:
        self._bucket.objects.pop(key, None)

    def _listed(self, prefix: str) -> tuple[RemoteSegment, ...]:
        """Return the most recent remote segments of the partition that is stored under `prefix`.
        Its manifest (list of remote segments) can span several objects, and only the newest root
        object is read."""
        objects = self._bucket.objects
        heads = [key for key in objects if key.startswith(f"{prefix}/m") and parse_head(key)]
        return decode_head(prefix, max(heads), objects[max(heads)])[1].segments if heads else ()

    def close(self) -> None:
        """Stop watching the bucket. Call this before the topic is deleted."""
        self._bucket.on_change = lambda key, data: None


def folder_of(cluster: SimCluster, topic: str) -> str:
    """Return the topic's folder in the bucket. At least one running broker must know the topic."""
    known = [broker.broker.metadata.image.topic(topic) for broker in cluster.running()]
    return topic_prefix(CLUSTER_ID, next(filter(None, known)).topic_id)


async def stored_manifest(cluster: SimCluster, prefix: str) -> RemoteManifest | ObjectStoreError:
    """Read a partition's manifest (its list of remote segments) from the simulated object store, as
    a restore would now. Injected object store failures do not affect this read."""
    copy, found = MemoryBucket(), Promise[RemoteManifest | ObjectStoreError]()
    objects = cluster.world.bucket.objects
    copy.objects = {key: data for key, data in objects.items() if key.startswith(f"{prefix}/")}
    read_manifest(
        MemoryObjectStore(cluster.running()[0].broker.engine.reactor, copy), prefix, found.resolve
    )
    return await found


async def check_objects(cluster: SimCluster, topic: str, partitions: int) -> None:
    """Wait until the topic's tiered storage is consistent: every closed segment is uploaded, the
    object store has only the segments that the partitions' logs list, and each partition's manifest
    (the list of segments in the object store) agrees. Raises Violation if an object is lost, or
    after a timeout."""
    give_up = cluster.reactor.now_us() + SETTLE_US
    bucket = cluster.world.bucket
    for partition in range(partitions):
        while fault := await _fault_of(cluster, topic, partition):
            if cluster.reactor.now_us() > give_up:
                lists = [x.log.tier.segments for x in cluster.replicas(topic, partition).values()]
                take_turns = any(len(each) > RECENT_SEGMENTS for each in lists)
                if not take_turns or bucket.page_objects == PAGE_OBJECTS_MAX:
                    raise Violation("unsettled-tier", f"{topic}-{partition}: {fault}")
                # Older segments get one page in each sweep, which takes too long with tiny pages.
                bucket.page_objects = PAGE_OBJECTS_MAX
                give_up = cluster.reactor.now_us() + SETTLE_US
            await cluster.sleep(_POLL_US)


async def _fault_of(cluster: SimCluster, topic: str, partition: int) -> str:
    leader = cluster.leader(topic, partition)
    if leader is None:
        return "it has no leader"
    replica = cluster.replicas(topic, partition)[leader.node]
    prefix = partition_prefix(CLUSTER_ID, replica.topic_id, partition)
    log_start, segments = replica.log_start_offset, tuple(replica.log.tier.segments)
    bucket = cluster.world.bucket
    stored = {key for key in bucket.objects if key.startswith(f"{prefix}/")} - bucket.foreign
    named = {key for each in segments for key in (each.data_key, each.index_key)}
    if fault := _fault_of_named(bucket, replica, stored):
        return fault
    if replica.uploads.upload_lag()[0] and replica.last_stable_offset == replica.end_offset:
        return "a sealed segment is not uploaded"
    if segments and segments[0].base > log_start:
        return f"the first remote segment begins after the log start {log_start}"
    needed = named | {f"{each.stem}.list" for each in segments}
    left = [key for key in sorted(stored - needed) if not _may_stay(key, replica)]
    if len(left) != 1 or parse_head(left[0]) is None:
        return f"beside the named objects there are {left}, and not one manifest"
    manifest = await stored_manifest(cluster, prefix)
    if isinstance(manifest, ObjectStoreError):
        return f"the manifest cannot be read: {manifest}"
    if (manifest.log_start, manifest.segments) != (log_start, segments):
        return "the manifest does not have the log's start and segments"
    return ""


def _fault_of_named(bucket: MemoryBucket, replica: PartitionReplica, stored: set[str]) -> str:
    log_start, segments = replica.log_start_offset, replica.log.tier.segments
    for each in segments:
        if missing := {each.data_key, each.index_key} - stored:
            if missing - bucket.vanished or replica.local_start_offset > max(each.base, log_start):
                raise Violation(
                    "lost-object",
                    f"the partition's log names the remote object {min(missing)}, which does not "
                    "exist in the object store",
                )
            if each.base >= replica.log.files_start:
                return f"{min(missing)} is not uploaded again"
            continue  # its first records are deleted, and the others stay on the disks
        try:
            RemoteIndex(each, bucket.objects[each.index_key])
        except ValueError as error:
            raise Violation("wrong-index", f"{each.index_key}: {error}") from None
    return ""


def _may_stay(key: str, leader: PartitionReplica) -> bool:
    """Return whether the object `key` may stay in tiered storage although the partition does not
    list it as a remote segment. A leader keeps its own failed uploads until the log start offset
    has passed them."""
    name = parse_key(key)
    return (
        name is not None and name.term == leader.leader_epoch and name.end > leader.log_start_offset
    )


async def check_deleted(cluster: SimCluster) -> None:
    """Wait until the controller has forgotten all deleted topics, and check that none has left an
    object. Raises Violation."""
    images = [broker.broker.metadata for broker in cluster.running()]
    await _until(
        cluster,
        lambda: all(each.image.remote_topics.keys() <= each.image.topics.keys() for each in images),
        "a deleted topic is never forgotten",
    )
    folders = {topic_prefix(CLUSTER_ID, topic_id) for topic_id in images[0].image.topics}
    bucket = cluster.world.bucket
    if removed := bucket.foreign - bucket.objects.keys():
        raise Violation(
            "lost-object",
            f"the object {min(removed)} is removed, and no broker has written it: brokers may "
            "only delete their own objects",
        )
    for key in sorted(bucket.objects.keys() - bucket.foreign):
        parts = key.split("/")
        if len(parts) > 3 and "/".join(parts[:2]) not in folders:
            raise Violation("leftover-object", f"{key} is left over, and its topic is deleted")


async def _until(cluster: SimCluster, is_done: Callable[[], bool], otherwise: str) -> None:
    give_up = cluster.reactor.now_us() + SETTLE_US
    while not is_done():
        if cluster.reactor.now_us() > give_up:
            raise Violation("unsettled-tier", otherwise)
        await cluster.sleep(_POLL_US)
