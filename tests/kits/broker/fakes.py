"""A broker of plain objects: a clock that stands still, and replicas whose commits tests decide."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from heapq import heappop, heappush
from random import Random
from types import SimpleNamespace
from typing import Any

from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import BrokerImage, Cluster, MetadataImage, Partition, Topic
from metadata.cluster.image.state import PartitionRef
from metadata.cluster.leaders import Leader
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import AdvertisedListener, BrokerRegistered
from metadata.cluster.settings import (
    BrokerLayers,
    ConfigEntry,
    broker_entries,
    group_entries,
    topic_config,
    topic_entries,
)
from metadata.rpc import Rpc
from partitions.broker.api import (
    ControllerReply,
    ProducerIdReply,
    QuorumReply,
)
from partitions.broker.api.security.missing_authorizers import MissingAuthorizers
from partitions.broker.assembly.services import BrokerCoordinators, BrokerServices
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.groups.share.leader import GroupRules
from partitions.broker.loggers import Loggers
from partitions.broker.replicas.interface import (
    ActiveProducer,
    AppendOutcome,
    DiskUsage,
    EpochEnd,
    TimestampedOffset,
    TrimOutcome,
)
from partitions.broker.replicas.leadership_transfers import Begun, LeadershipTransfer
from partitions.broker.replicas.partition_retention import Limit, Limits, LimitSource
from partitions.broker.replicas.producer_connections import ProducerConnections
from partitions.broker.replicas.tier_state import TakeOver
from partitions.broker.replicas.waiting_records import NextRecord
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.security import (
    AllowAll,
    Authorizer,
    Caller,
    Operation,
    Resource,
    ResourceKind,
)
from partitions.broker.security.quotas import ClientQuotas
from partitions.broker.security.sasl.authentication import SaslRules
from partitions.broker.storage import AbortedTransaction, TransactionEnd
from partitions.broker.storage.readers.pool import ReadPool
from partitions.object_stores.seam import ObjectListing
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import BatchHeader, build_batch, parse_header, stamp
from partitions.protocol.records.record import Record
from raftlog.boundary import Boundary
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.types import Buffer, ReplicaId


class ManualTimer:
    """A callback that the test's clock will run."""

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None


class ManualReactor:
    """Time moves only by `advance`; deferred calls run only in `settle` or `advance`."""

    def __init__(self) -> None:
        self.random = Random(1)
        self.boundary = Boundary(self.now_us, strict=True)
        self._now = 1_000_000
        self._heap: list[tuple[int, int, ManualTimer]] = []
        self._soon: list[Callable[[], None]] = []
        self._sequence = 0

    def now_us(self) -> int:
        return self._now

    def wall_ms(self) -> int:
        return 1_700_000_000_000 + self._now // 1000

    def call_at(self, when_us: int, callback: Callable[[], None]) -> ManualTimer:
        timer = ManualTimer(callback)
        self._sequence += 1
        heappush(self._heap, (when_us, self._sequence, timer))
        return timer

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._soon.append(callback)

    def offload(self, job: object, done: object, *, background: bool = False) -> None:
        raise AssertionError("handlers use no storage thread")

    def offload_read(self, job: Callable[[], object], done: Callable[[None], None]) -> None:
        job()
        self.call_at(self._now, lambda: done(None))

    def settle(self) -> None:
        """The end of the pass."""
        while self._soon:
            self._soon.pop(0)()

    def advance(self, duration_us: int) -> None:
        """Run everything that falls due within the next `duration_us`."""
        end = self._now + duration_us
        self.settle()
        while self._heap and self._heap[0][0] <= end:
            when, _, timer = heappop(self._heap)
            self._now = max(self._now, when)
            if timer.callback is not None:
                timer.callback()
            self.settle()
        self._now = end

    @property
    def armed(self) -> int:
        """Timers that would still run something."""
        return sum(timer.callback is not None for _, _, timer in self._heap)


class FakeReplica:
    """A leader whose commits the test decides."""

    def __init__(self, topic: str, topic_id: bytes, partition: int, group: int) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.partition = partition
        self.group = group
        self.is_leader = True
        self.leader_epoch = 5
        self.followed_epoch: int | None = None
        self.followers: dict[int, int] = {}
        """Where the logs of the others end, by node."""
        self.max_message_bytes = 100_000
        self.config = topic_config({}, BrokerLayers())
        self.delay_partition = None
        self.log_start_offset = 0
        self.tiered_end_offset = 0
        self.compacted_end_offset = 0
        self.local_from = 0
        self.high_watermark = 0
        self.end_offset = 0
        self.batches: list[bytes] = []
        self.appended_acks: list[int] = []
        self.refusal: Exception | None = None
        self.reads: list[tuple[int, int, bool]] = []
        self.epoch_ends: dict[int, EpochEnd] = {}
        self.epochs: dict[int, int] = {}
        """Leader epoch by offset."""
        self.waiting: list[tuple[int, int, Callable[[AppendOutcome], None]]] = []
        self.producers: list[ActiveProducer] = []
        self.trims: list[tuple[int, Callable[[TrimOutcome], None]]] = []
        self.stable: int | None = None
        """The last stable offset, if it is below the high watermark."""
        self.aborted: list[AbortedTransaction] = []
        self.open: dict[int, int] = {}
        """Epochs of producers with an open transaction."""
        self.connections = ProducerConnections(0)
        self.ends: list[tuple[TransactionEnd, Callable[[AppendOutcome], None]]] = []
        self.confirms: list[Callable[[bool], None]] = []
        self.watchers: dict[int, Callable[[], None]] = {}

    @property
    def last_stable_offset(self) -> int:
        return self.high_watermark if self.stable is None else self.stable

    def aborted_transactions(self, offset: int, batches: Buffer) -> list[AbortedTransaction]:
        return self.aborted

    def in_transaction(self, producer_id: int, epoch: int) -> bool:
        return self.open.get(producer_id) == epoch

    def epoch_of(self, producer_id: int) -> int:
        return self.open.get(producer_id, -1)

    def last_batch_of(self, producer_id: int) -> int:
        headers = [parse_header(batch) for batch in self.batches]
        return max([h.base_offset for h in headers if h.producer_id == producer_id], default=-1)

    def last_sequence_of(self, producer_id: int) -> int:
        return {each.producer_id: each.last_sequence for each in self.producers}.get(
            producer_id, -1
        )

    def end_transaction(
        self, end: TransactionEnd, on_done: Callable[[AppendOutcome], None]
    ) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.open.pop(end.producer_id, None)
        self.ends.append((end, on_done))

    def append(
        self,
        batch: memoryview,
        header: BatchHeader,
        *,
        acks: int,
        on_done: Callable[[AppendOutcome], None],
        writer: object = None,
    ) -> AppendOutcome | None:
        if self.refusal is not None:
            raise self.refusal
        base = self.end_offset
        stamp(batch, base, self.leader_epoch)
        self.batches.append(bytes(batch))
        self.appended_acks.append(acks)
        self.end_offset = base + header.span
        if acks == -1:
            self.waiting.append((base, self.end_offset, on_done))
            return None
        return AppendOutcome(ErrorCode.NONE, base, -1, self.log_start_offset)

    def append_imported(
        self, batches: Sequence[bytearray], on_done: Callable[[AppendOutcome], None]
    ) -> None:
        self.batches += map(bytes, batches)
        self.end_offset += sum(parse_header(batch).span for batch in batches)
        self.waiting.append((-1, self.end_offset, on_done))

    @property
    def local_start_offset(self) -> int:
        return max(self.log_start_offset, self.local_from)

    def store(self, count: int = 1, value: bytes = b"v" * 10) -> None:
        """Append a committed batch of `count` records."""
        self.keep([Record(-1, 1000 + n, None, value, ()) for n in range(count)])

    def keep(self, records: list[Record]) -> None:
        """Append a committed batch of `records`."""
        batch = build_batch(records, base_timestamp=1000)
        stamp(batch, self.end_offset, self.leader_epoch)
        self.batches.append(bytes(batch))
        self.end_offset += len(records)
        self.commit()

    def commit(self) -> None:
        """Everything appended is committed."""
        self.high_watermark = self.end_offset
        waiting, self.waiting = self.waiting, []
        for base, _, on_done in waiting:
            on_done(AppendOutcome(ErrorCode.NONE, base, -1, self.log_start_offset))
        self.wake()

    def lose(self) -> None:
        """Leadership goes; the fate of what was not committed is unknown."""
        self.is_leader = False
        waiting, self.waiting = self.waiting, []
        for _, _, on_done in waiting:
            code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            on_done(AppendOutcome(code, -1, -1, -1, "the leadership was lost"))
        self.wake()

    def follow(self, epoch: int | None) -> None:
        """Another replica leads, in this epoch if it is known."""
        self.lose()
        self.followed_epoch = epoch

    def followers_with(self, offset: int) -> list[int]:
        ends = sorted([(end, node) for node, end in self.followers.items()], reverse=True)
        return [node for end, node in ends if end >= offset]

    def confirm(self, on_done: Callable[[bool], None]) -> None:
        self.confirms.append(on_done)

    def knows_producer(self, producer_id: int) -> bool:
        return any(parse_header(batch).producer_id == producer_id for batch in self.batches)

    def active_producers(self) -> list[ActiveProducer]:
        return self.producers

    def wake(self) -> None:
        watchers, self.watchers = self.watchers, {}
        for callback in watchers.values():
            callback()

    def nowait(self):
        return nullcontext()

    def read(
        self, offset: int, max_bytes: int, end_offset: int | None = None, *, at_least_one: bool
    ) -> Buffer:
        self.reads.append((offset, max_bytes, at_least_one))
        if not self.log_start_offset <= offset <= self.high_watermark:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"{offset} is out of range")
        data, bytes_left = bytearray(), max_bytes
        for batch in self.batches:
            header = parse_header(batch)
            end = self.high_watermark if end_offset is None else end_offset
            if header.next_offset <= offset or header.next_offset > end:
                continue
            if len(batch) > bytes_left and (data or not at_least_one):
                break
            data += batch
            bytes_left -= len(batch)
        return bytes(data)

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        key = len(self.watchers) + 1 + max(self.watchers, default=0)
        self.watchers[key] = callback

        def forget() -> None:
            self.watchers.pop(key, None)

        return forget

    def offset_for_timestamp(self, timestamp_ms: int, search) -> TimestampedOffset | None:
        return TimestampedOffset(timestamp_ms + 1, 7) if timestamp_ms < 5000 else None

    def max_timestamp(self, search) -> TimestampedOffset | None:
        return TimestampedOffset(4999, 9)

    def end_of_epoch(self, epoch: int) -> EpochEnd | None:
        return self.epoch_ends.get(epoch)

    histories = ()

    def epoch_at(self, offset: int) -> int:
        return self.epochs.get(offset, -1)

    def delete_records(self, offset: int, on_done: Callable[[TrimOutcome], None]) -> None:
        self.trims.append((offset, on_done))


class Denying(AllowAll):
    """Refuses operations named by the test."""

    def __init__(self, *denied: tuple[Operation, str]) -> None:
        self.denied = list(denied)

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        return (operation, resource.name) not in self.denied


class AllowNothing(AllowAll):
    """For a client without permissions."""

    has_acls = True

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        return False

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        return False


class FakeServices(BrokerServices):
    """The broker's wiring around fakes of its controller, partitions and configs, which this object
    is too. It is node 1 of brokers 1 and 2 (and 3, fenced)."""

    def __init__(self, listeners: Mapping[str, SaslRules] | None = None) -> None:
        self.node_id = 1
        self.cluster_id = "test-cluster"
        self.reactor = ManualReactor()
        self.readers = ReadPool(None, self.reactor)
        self.disk_backlog = WriteBacklog()
        self.loggers = Loggers()
        self.group_settings = CoordinatorSettings()
        self.share_rules = GroupRules()
        self.topic_settings: dict[str, dict[str, str]] = {}
        """By topic."""
        self.catching_up: list[Callable[[bool], None]] = []
        """Coordinators that wait for the image."""
        self.behind: list[Callable[[bool], None]] | None = None
        """Calls of `catch_up` that wait; None: the image is current."""
        self.replicas: dict[tuple[bytes, int], FakeReplica] = {}
        self.leaders_version = 0
        self.has_space_to_follow = True
        self.leader_changes = ReplicaWatchers()
        self.leaders: dict[int, Leader] = {}
        self.offline: set[tuple[int, int]] = set()
        """(group, node)"""
        self.alone: set[int] = set()
        """Groups whose leader here has not heard the others lately."""
        self.connected = {ReplicaId(2, bytes([2]) * 16)}
        """Brokers that this one hears, whatever the controller says."""
        self.calls: list[tuple[str, Mapping[str, Any], Callable[[ControllerReply], None]]] = []
        self.allocations: list[Callable[[ProducerIdReply], None]] = []
        self.quorum_questions: list[Callable[[QuorumReply], None]] = []
        self.moves: list[tuple[int, list[LeadershipTransfer], Callable[[Begun], None]]] = []
        """Leaderships that node (first) was asked to give away."""
        self.usage: DiskUsage | None = DiskUsage(1000, 400, ())
        """None: the file system does not answer."""
        self.brokers = {node: broker(node, fenced=node == 3) for node in (1, 2, 3)}
        self.topics: dict[str, Topic] = {}
        self._image = MetadataImage()
        self.refresh()
        self._wire(listeners or {})

    def _wire(self, listeners: Mapping[str, SaslRules]) -> None:
        self.rpc = Rpc(self.reactor, ReplicaId(1, bytes([1]) * 16), lambda node, frame: None)
        self.quotas = ClientQuotas()
        live = LiveSettings({"log.dirs": "/data/1"}, self.node_id, self.image)
        shared = {"reactor": self.reactor, "rpc": self.rpc, "live": live, "image": self.image}
        shared |= {"controller": self, "partitions": self, "node_id": self.node_id}
        coordinators = BrokerCoordinators(
            **shared, catch_up=self.catching_up.append, group_settings=lambda: self.group_settings
        )
        super().__init__(
            **shared,
            cluster_id=self.cluster_id,
            catch_up=self.catch_up,
            configs=self,
            coordinators=coordinators,
            quotas=self.quotas,
            listeners=listeners,
            store_view=lambda: None,
        )
        nobody = MissingAuthorizers(self.rpc, list, is_missing=False)  # No other broker answers.
        self.for_security = replace(self.for_security, missing_authorizers=nobody)
        self.sessions = self.for_sessions()
        self.groups, self.transactions, self.share_states = coordinators.all
        self.admission, self.markers = coordinators.admission, coordinators.markers
        self.share_groups = self.share_leader
        self.timeouts, self.authentications = self.sessions.timeouts, self.sessions.authentications
        self.response_budget = self.for_data.response_budget
        self.poll_budget = self.for_data.poll_budget

    @property
    def authorizer(self) -> Authorizer:
        return self.access.authorizer

    @authorizer.setter
    def authorizer(self, authorizer: Authorizer) -> None:
        self.access.authorizer = authorizer

    def _share_rules(self, group_id: str) -> GroupRules:
        return self.share_rules

    def catch_up(self, on_done: Callable[[bool], None]) -> None:
        if self.behind is None:
            on_done(True)
        else:
            self.behind.append(on_done)

    def refresh(self) -> None:
        """A new image of the present brokers and topics."""
        self._image = MetadataImage(
            position=self._image.position._replace(index=self._image.position.index + 1),
            cluster=Cluster(self.cluster_id, LEVEL_MAX),
            brokers=dict(self.brokers),
            topics={topic.topic_id: topic for topic in self.topics.values()},
            topic_ids={topic.name: topic.topic_id for topic in self.topics.values()},
            groups={
                partition.group: PartitionRef(topic.topic_id, number)
                for topic in self.topics.values()
                for number, partition in enumerate(topic.partitions)
            },
        )

    def replace_image(self, image: MetadataImage) -> None:
        """An image of the test's own."""
        self._image = image

    def add_topic(self, name: str, partitions: int = 1) -> list[FakeReplica]:
        """A topic whose partitions node 1 leads; its replicas."""
        topic_id = name.encode()[:16].ljust(16, b"\0")
        first = 100 * (len(self.topics) + 1)
        nodes = tuple(ReplicaId(node, bytes([node]) * 16) for node in (1, 2, 3))
        self.topics[name] = Topic(
            topic_id, name, tuple(Partition(first + n, nodes, 0) for n in range(partitions))
        )
        replicas = [FakeReplica(name, topic_id, n, first + n) for n in range(partitions)]
        for replica in replicas:
            self.replicas[topic_id, replica.partition] = replica
            self.lead(replica.group, 5, 1)
        self.refresh()
        return replicas

    def lead(self, group: int, term: int, node: int) -> None:
        self.leaders[group] = Leader(term, node)
        self.leaders_version += 1
        self.leader_changes.wake()

    def image(self) -> MetadataImage:
        return self._image

    def leader(self, group: int) -> Leader | None:
        return self.leaders.get(group)

    def replica(self, topic_id: bytes, partition: int) -> FakeReplica | None:
        return self.replicas.get((topic_id, partition))

    coordinator_pauses = None

    def leader_term(self, group: int) -> int:
        leader = self.leader(group)
        return 0 if leader is None else leader.term

    def out_of_sync(self, group: int) -> tuple[int, ...]:
        return ()

    def is_offline(self, group: int, replica: ReplicaId | None = None) -> bool:
        node = self.node_id if replica is None else replica.node
        return (group, node) in self.offline

    def is_connected(self, replica: ReplicaId) -> bool:
        return replica in self.connected

    def has_stopped(self, node: int) -> bool:
        return False

    def has_ended(self, replica: ReplicaId) -> bool:
        return True

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        return self.alone & set(groups)

    def node(self) -> int | None:
        return self.node_id

    def is_metadata_behind(self) -> bool:
        return False

    def electing(self) -> tuple[str, ...]:
        return ()

    def call(
        self,
        operation: str,
        arguments: Mapping[str, Any],
        on_done: Callable[[ControllerReply], None],
        due_us: int | None = None,
    ) -> None:
        self.calls.append((operation, arguments, on_done))

    def use_mutations(
        self,
        user: str,
        client_id: str,
        counts: Sequence[int],
        strict: bool,
        on_done: Callable[[int], None],
    ) -> None:
        now_us = self.reactor.now_us()
        on_done(self.quotas.mutate(user, client_id, counts, strict=strict, now_us=now_us)[0])

    def allocate_producer_id(self, on_done: Callable[[ProducerIdReply], None]) -> None:
        self.allocations.append(on_done)

    def describe_quorum(self, on_done: Callable[[QuorumReply], None]) -> None:
        self.quorum_questions.append(on_done)

    def hand_over(
        self, leader: int, moves: Sequence[LeadershipTransfer], on_done: Callable[[Begun], None]
    ) -> None:
        self.moves.append((leader, list(moves), on_done))

    def disk_usage(self) -> DiskUsage:
        if self.usage is None:
            raise OSError("the disk is gone")
        return self.usage

    def of_topic(self, name: str) -> Mapping[str, ConfigEntry]:
        return topic_entries(self.topic_settings.get(name, {}), BrokerLayers())

    def of_group(self, group_id: str) -> Mapping[str, ConfigEntry]:
        return group_entries({}, BrokerLayers())

    def tiering_problem(self) -> None:
        return None

    def tiers(self, topic_id: bytes) -> dict:
        return {}

    def retention_limits(self, topic: str) -> Limits:
        return Limits(Limit(-1, LimitSource.DEFAULT), Limit(-1, LimitSource.DEFAULT))

    def waiting_record(self, group: int, offset: int) -> NextRecord:
        return NextRecord(offset, 0)

    def held_partitions(self) -> list:
        return []

    def compactions(self, topic_id: bytes) -> list:
        return []

    def end_drain_wait(self):
        pass

    def warning_steps(self):
        return []

    def resume_tiering(self, topic: str, partition: int, stop_id: str) -> bool:
        return stop_id == "shown"

    def take_over(self, done: Any, *, is_trial: bool, is_forced: bool) -> None:
        done(TakeOver("", -1, False, False, []))

    def stored(self) -> Any:
        """An object store without objects."""
        return SimpleNamespace(
            folders=lambda prefix, done: done(()),
            list=lambda *given, **named: given[-1](ObjectListing((), False)),
        )

    def of_broker(self) -> Mapping[str, ConfigEntry]:
        return broker_entries(BrokerLayers())


def broker(node: int, *, fenced: bool = False) -> BrokerImage:
    """A broker with two listeners."""
    listeners = (
        AdvertisedListener("PLAIN", f"host{node}", 9000 + node, "PLAINTEXT"),
        AdvertisedListener("INSIDE", f"inside{node}", 7000 + node, "PLAINTEXT"),
    )
    return BrokerImage(
        BrokerRegistered(
            node=node,
            directory=bytes([node]) * 16,
            incarnation=bytes(16),
            listeners=listeners,
            peer_host="peer",
            peer_port=1,
            rack=f"rack{node}",
            features=(),
            epoch=node,
        ),
        fenced=fenced,
    )
