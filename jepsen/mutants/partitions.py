"""Deliberate bugs that clients can see in partitions, topics and metadata."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.api.data.unknown_producers import UnknownProducers
from partitions.broker.api.framework.controller_calls import ControllerCall
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage import retention
from partitions.broker.storage.states.controls import PendingControls
from partitions.broker.storage.states.producers import ACCEPTED, ProducerTable
from partitions.protocol.errors import ErrorCode
from raftlog.engine.reachability import PeerReachability
from raftlog.host.mesh import Mesh


@mutant(fault=2)
def ack_before_quorum(patch: Patch) -> None:
    """Plant a bug: acks=all is answered as soon as the leader has appended the records."""
    append = PartitionReplica.append

    def hasty(self: PartitionReplica, batch: Any, header: Any, *, on_done: Any, **how: Any) -> Any:
        how["acks"] = 0
        outcome = append(self, batch, header, on_done=on_done, **how)
        assert isinstance(outcome, AppendOutcome)
        self._reactor.call_soon(lambda: on_done(outcome))

    patch.setattr(PartitionReplica, "append", hasty)


@mutant(fault=2)
def ack_one_before_quorum(patch: Patch) -> None:
    """Plant a bug: acks=1 is answered as soon as the leader has appended the records, as in
    Kafka."""
    append = PartitionReplica.append

    def hasty(self: PartitionReplica, *batch: Any, acks: int, **how: Any) -> Any:
        return append(self, *batch, acks=0 if acks == 1 else acks, **how)

    patch.setattr(PartitionReplica, "append", hasty)


@mutant(fault=8)
def serve_what_is_not_committed(patch: Patch) -> None:
    """Plant a bug: consumers can read up to the leader's log end offset, and so get records that
    are not committed."""
    append = PartitionReplica.append

    def show(self: PartitionReplica, *batch: Any, **how: Any) -> Any:
        outcome = append(self, *batch, **how)
        self.high_watermark = self.end_offset
        self._watchers.wake()
        return outcome

    patch.setattr(PartitionReplica, "append", show)


@mutant()
def trim_leaders_only(patch: Patch) -> None:
    """Plant a bug: followers ignore the commands that delete records, so only the leader's log
    start advances."""
    committed = PartitionReplica.committed

    def lazy(self: PartitionReplica, index: int, offset: int) -> None:
        if not self.is_leader:
            self.log.states.controls = PendingControls()
        committed(self, index, offset)

    patch.setattr(PartitionReplica, "committed", lazy)


@mutant(fault=10)
def accept_every_sequence(patch: Patch) -> None:
    """Plant a bug: the leader does not check sequence numbers, so a batch that a producer retries
    is appended twice."""
    patch.setattr(ProducerTable, "check", lambda self, header: ACCEPTED)


@mutant(fault=10)
def accept_any_first_sequence(patch: Patch) -> None:
    """Plant a bug: a new leader stores a new producer's later batch at once, although the first
    ones are still on their way to the former leader."""
    patch.setattr(UnknownProducers, "admits", lambda self, group, header, now_us: True)


@mutant(fault=10)
def forget_producers_on_failover(patch: Patch) -> None:
    """Plant a bug: followers do not track idempotent producers, so a new leader cannot detect their
    retries."""
    appended = ProducerTable.appended

    def leaders_only(self: ProducerTable, *batch: Any) -> None:
        if self._ahead:
            appended(self, *batch)

    patch.setattr(ProducerTable, "appended", leaders_only)


@mutant(fault=10)
def remember_a_truncated_batch(patch: Patch) -> None:
    """Plant a bug: after a log truncation, the idempotent producers' state still lists the first
    removed batch. A retry of that batch is then taken for a duplicate, although the log no longer
    has it."""
    truncate = ProducerTable.truncate

    def after(self: ProducerTable, offset: int) -> bool:
        self._ahead = [each for each in self._ahead if each[0] < offset]
        return self.can_revert(offset) and truncate(self, offset + 1)

    patch.setattr(ProducerTable, "truncate", after)


@mutant()
def forget_what_retention_has_freed(patch: Patch) -> None:
    """Plant a bug: retention by size does not count the bytes that it has already freed, and
    deletes too much."""
    target = retention.retention_target

    def greedy(segments: Any, config: Any, start: int, now_ms: int, end: int, **how: Any) -> Any:
        segments = list(segments)
        excess = sum(segment.size for segment in segments) - config.retention_bytes
        found = target(segments, config, start, now_ms, end, **how)
        if config.retention_bytes >= 0:
            for segment in segments:
                if segment.size > excess or segment.end_offset > end:
                    break
                if segment.end_offset > (found or start):
                    found = segment.end_offset
        return found

    patch.setattr(retention, "retention_target", greedy)


@mutant()
def forget_the_duplicate(patch: Patch) -> None:
    """Plant a bug: a retried batch is acknowledged with the log end offset, instead of its original
    offset."""

    def end(self: PartitionReplica, duplicate: Any, acks: int, on_done: Any) -> None:
        outcome = AppendOutcome(ErrorCode.NONE, self.end_offset, -1, self.log_start_offset)
        self._reactor.call_soon(lambda: on_done(outcome))

    patch.setattr(PartitionReplica, "_answer_duplicate", end)


@mutant()
def wait_for_tcp(patch: Patch) -> None:
    """Plant a bug: a broker keeps its connection to a peer that has gone silent, instead of
    reconnecting. After a network partition has healed, the two must wait for TCP's next
    retransmission."""
    from partitions.testing.mesh import SimMesh  # only needed in simulations

    for mesh in (Mesh, SimMesh):
        patch.setattr(mesh, "disconnect", lambda self, node: None)


@mutant()
def hide_what_the_controller_does_not_hear(patch: Patch) -> None:
    """Plant a bug: a broker that is cut off only from the controller does not reach it through
    other brokers, as it should, and so gets fenced. Metadata responses then omit it as the leader
    of the partitions that it still leads."""
    patch.setattr(PeerReachability, "connected_nodes", lambda self: [])
    patch.setattr(PartitionLeadership, "is_live", lambda self, broker: not broker.fenced)


@mutant()
def call_late_changes_done(patch: Patch) -> None:
    """Plant a bug: a broker reports success for a change of topics that it has forwarded to the
    controller, even if the forwarded request failed or timed out."""
    patch.setattr(ControllerCall, "_fail_all", lambda self, code, message: None)
