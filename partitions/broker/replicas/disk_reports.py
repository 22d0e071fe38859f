"""Reports disk and replicas to the controller (`metadata.cluster.quorum.disk_reports`)."""

from metadata.cluster.quorum.client import ControllerClient
from metadata.cluster.quorum.disk_reports import DISK_REPORT, LISTED_MAX, QUESTION
from metadata.cluster.reconciling.situation import DiskState
from metadata.rpc import UNREACHABLE, OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.reliability import find_flaw
from raftlog.boundary import boundary_of
from raftlog.engine import Engine
from raftlog.types import ReplicaId


def serve_disk_reports(
    rpc: Rpc, engine: Engine, manager: ReplicaManager, client: ControllerClient
) -> None:
    """Register the RPC handler that tells the controller, on request, how full this broker's disk
    is and what state its replicas are in."""

    def serve(sender: ReplicaId, index: int | None, on_answer: OnAnswer) -> None:
        def answer() -> None:
            try:
                disk = own_disk(manager)
            except OSError as error:
                on_answer(RpcAnswer(error=UNREACHABLE, message=str(error)))
                return
            lists = [[], [], []] if index is None else _replicas(engine, manager)
            on_answer(RpcAnswer([list(disk), *[each[:LISTED_MAX] for each in lists]]))

        def covered(is_current: bool) -> None:
            if not (is_current and boundary_of(engine.reactor).run(f"call {DISK_REPORT}", answer)):
                on_answer(RpcAnswer(error=UNREACHABLE, message="the report could not be made"))

        if index is None:
            answer()
        else:
            client.when_covered(index, covered)

    rpc.serve(DISK_REPORT, QUESTION, serve)


def own_disk(manager: ReplicaManager) -> DiskState:
    """Return the state of the file system that holds the partitions. Raises OSError if it cannot be
    read."""
    space = manager.disk.space(PARTITIONS_DIRECTORY)
    return DiskState(
        space.total,
        space.free,
        space.minimum,
        is_full=manager.disk_nearly_full,
        is_deleting=manager.is_deleting,
        is_unmounted=manager.is_unmounted,
        offline_replicas=len(manager.offline),
    )


def _replicas(engine: Engine, manager: ReplicaManager) -> list[list[object]]:
    """Return three lists for this broker's report to the controller (`BrokerReport`), in their wire
    form: the replicas that lead, those that are offline, and those that are still being copied to
    this broker."""
    led: list[object] = []
    arriving: list[object] = []
    for replica in manager.running():
        group = replica.group_handle
        if replica.is_leader:
            voters = group.node.configuration.voters
            # Moves are the cure for a full disk, so its replicas must not hold them up.
            in_sync = [
                each.node
                for each in voters
                if find_flaw(engine, group, each, needs_space=False) is None
            ]
            behind = [each.node for each in voters if each.node not in in_sync]
            led.append([group.id, replica.log.size_bytes, in_sync, behind])
        elif group.node.is_learner:
            arriving.append([group.id, replica.log.size_bytes])
    return [led, list(manager.offline), arriving]
