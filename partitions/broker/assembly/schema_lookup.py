"""Checks whether schemas are registered for a topic, by reading the topic in which the schema
registry stores its data.

The leader of the registry's topic answers, so no instance of the registry has to run. It reads that
topic when it is first asked, a little at a time. Before each answer it confirms its leadership with
a majority, and reads up to the end: so it knows every schema that the registry has acknowledged.
Brokers ask it with this call:

    look_up_schemas  [topic, [[field, strategy, schema], ...]]  ->  [belongs, ...]
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from metadata.cluster.image import MetadataImage, Partition
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.api.data.schema_checks import ASKED_MAX, Use
from partitions.broker.api.framework.services import Partitions
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.compaction.transactions import AbortedTransactions
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import split_batches
from partitions.protocol.schemas.membership import belongs
from partitions.protocol.schemas.state import RegistryState
from raftlog.boundary import boundary_of
from raftlog.cbor_schema import BOOL, Bytes, Items, Text, tuple_of
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.seams import Reactor, Timer
from raftlog.time_slices import TimeSlices
from raftlog.types import ReplicaId

OPERATION: Final = "look_up_schemas"
TIMEOUT_US: Final = 2_000_000
SLICE_BYTES: Final = 64 * 1024
IDLE_US: Final = 600_000_000
"""To validate produced records, the leader of the schema registry's topic keeps all schemas in
memory. It frees them after this long without a lookup."""
QUESTIONS_MAX: Final = 10_000
_PLACE: Final = "schemas of records"
_USE: Final = tuple_of(field=Text(5), strategy=Text(100), schema=Bytes(17, 5))
_ARGUMENTS: Final = tuple_of(topic=Text(249), uses=Items(_USE, high=ASKED_MAX))
_UNAVAILABLE: Final = "LEADER_NOT_AVAILABLE"

Ready = Callable[[RegistryState | str], None]
"""A callback of this type gets the schema registry's state, or a phrase that says why it is
unavailable."""


class SchemaLookup:
    """Asks the leader of the schema registry's topic whether schemas belong to a topic, and answers
    such lookups when this broker is that leader."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        partitions: Partitions,
        topic: str,
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._partitions = partitions
        self._topic = topic
        self._slices = TimeSlices(reactor)
        self._reading: _Reading | None = None
        self._idle: Timer | None = None
        self._contained = partial(_contained, reactor)
        rpc.serve(OPERATION, _ARGUMENTS, self._serve)

    def ask(self, topic: str, uses: list[Use], on_done: Callable[[list[bool] | str], None]) -> None:
        """Ask whether each schema in `uses` is registered for `topic`. `on_done` gets a bool for
        each, or the reason why there is no answer (see
        `partitions.broker.api.data.schema_checks.Lookup`)."""

        def answered(answer: RpcAnswer) -> None:
            is_whole = answer.error is None and len(answer.value) == len(uses)
            result = list(answer.value) if is_whole else answer.message or "there is no answer"
            self._slices.later(partial(self._contained, on_done, result))

        own = self._image().topic(self._topic)
        node = None if own is None else self._reachable_leader(own.partitions[0])
        if node is None:
            why = "has no leader" if own else "does not exist: start `quorate registry serve`"
            answered(RpcAnswer(error=_UNAVAILABLE, message=f"the topic {self._topic} {why}"))
            return
        arguments = [topic, [[each.field, each.strategy, each.schema] for each in uses]]
        kind = Items(BOOL, high=ASKED_MAX)
        self._rpc.call(node, OPERATION, arguments, answered, TIMEOUT_US, answer=kind)

    def _reachable_leader(self, partition: Partition) -> int | None:
        leader = self._partitions.leader(partition.group)
        for each in (*partition.replicas, *partition.former):
            if leader and each.node == leader.node and self._partitions.is_connected(each):
                return each.node
        return None

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        """Answer a lookup as the leader of the registry's topic. The timeout is enforced here,
        because a broker's call to itself has none."""
        topic, uses = arguments
        is_answered = False

        def ready(state: RegistryState | str) -> None:
            nonlocal is_answered
            if is_answered:
                return
            if isinstance(state, str):
                answer = RpcAnswer(error=_UNAVAILABLE, message=f"the topic {self._topic} {state}")
            else:
                answer = RpcAnswer(
                    [
                        belongs(state, topic, field, strategy, _wanted(schema))
                        for field, strategy, schema in uses
                    ]
                )
            is_answered = True
            timer.cancel()
            on_answer(answer)

        def confirmed(replica: Replica, leads: bool) -> None:
            if leads:
                self._reading_of(replica).catch_up(ready)
            else:
                ready("lacks a majority")

        late = partial(self._contained, ready, "was not read in time")
        timer = self._reactor.call_at(self._reactor.now_us() + TIMEOUT_US, late)
        own = self._image().topic(self._topic)
        replica = own and self._partitions.replica(own.topic_id, 0)
        if not replica or not replica.is_leader:
            ready("has another leader")
        else:
            replica.confirm(partial(self._contained, confirmed, replica))

    def _reading_of(self, replica: Replica) -> _Reading:
        if self._idle is not None:
            self._idle.cancel()
        self._idle = self._reactor.call_at(self._reactor.now_us() + IDLE_US, self._forget)
        if self._reading is None or not self._reading.may_go_on(replica):
            self._reading = _Reading(self._reactor, self._slices, replica)
        return self._reading

    def _forget(self) -> None:
        self._reading = self._idle = None


def _wanted(schema: bytes) -> int | bytes:
    return schema[1:] if schema[0] else int.from_bytes(schema[1:], signed=True)


class _Reading:
    """Reads the committed records of the schema registry's topic from this broker's replica, and
    holds the schemas and subjects that they define. It is valid for one leader epoch of that
    partition."""

    def __init__(self, reactor: Reactor, slices: TimeSlices, replica: Replica) -> None:
        self._reactor = reactor
        self._slices = slices
        self._replica = replica
        self._epoch = replica.leader_epoch
        self._state = RegistryState(reasons_kept=0)
        self._position = replica.log_start_offset
        self._read_us = reactor.now_us()
        self._waiting: list[Ready] = []
        self._has_failed = False

    def may_go_on(self, replica: Replica) -> bool:
        """Return whether reading the schema registry's topic can continue on `replica`, rather than
        start over. It cannot after a failure or a change of leadership, or if compaction may have
        removed tombstones that were not read yet."""
        is_same = replica is self._replica and replica.leader_epoch == self._epoch
        patience_us = replica.config.delete_retention_ms * 1000 // 2
        is_recent = self._reactor.now_us() - self._read_us <= patience_us
        is_current = self._position >= replica.last_stable_offset
        return is_same and not self._has_failed and (is_recent or is_current or bool(self._waiting))

    def catch_up(self, ready: Ready) -> None:
        """Read the schema registry's topic up to its last stable offset. Then call `ready` with the
        registry's schemas and subjects (a `RegistryState`), or with the reason for a failure."""
        if len(self._waiting) >= QUESTIONS_MAX:
            ready("is still being read")
            return
        self._waiting.append(ready)
        if len(self._waiting) == 1:
            self._slices.later(self._step)

    def _step(self, error: ReadFailed | None = None) -> None:
        if not boundary_of(self._reactor).run(_PLACE, self._read, error):
            self._end("cannot be read")

    def _read(self, error: ReadFailed | None) -> None:
        replica = self._replica
        if error is not None or not replica.is_leader:
            self._end("cannot be read now" if error else "has another leader")
        elif self._position >= replica.last_stable_offset:
            self._read_us = self._reactor.now_us()
            self._end(self._state)
        else:
            try:
                self._apply_slice()
            except WouldBlock as blocked:
                blocked.wait(self._step, urgent=True)
            except KafkaError as refusal:
                self._end(f"cannot be read: {refusal.message}")
            else:
                self._slices.later(self._step)

    def _apply_slice(self) -> None:
        replica, start, end = self._replica, self._position, self._replica.last_stable_offset
        with replica.nowait():
            data = replica.read(start, SLICE_BYTES, end, at_least_one=True)
            aborted = AbortedTransactions(replica.aborted_transactions(start, data))
        batches = split_batches(data)
        for header, batch in batches:
            if not header.control and not aborted.contain(header):
                self._state.apply_batch(header, batch, start)
        self._position = batches[-1][0].next_offset if batches else end

    def _end(self, result: RegistryState | str) -> None:
        self._has_failed = isinstance(result, str)
        waiting, self._waiting = self._waiting, []
        for ready in waiting:
            self._slices.later(partial(_contained, self._reactor, ready, result))


def _contained(reactor: Reactor, callback: Callable[..., None], *arguments: object) -> None:
    boundary_of(reactor).run(_PLACE, callback, *arguments)
