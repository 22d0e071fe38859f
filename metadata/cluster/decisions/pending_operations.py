"""Decides on operators' requests to start or cancel pending operations, which are long-running
tasks of the controller such as decommissioning or replacing a broker. It also decides on operators'
reassignments, which override such operations.

The entry that records a broker's decommission or replacement also sets `broker.drain.enable` for
it, so that it gives up its leaderships and new partitions avoid it. The operation only stays in
effect while that setting does.
"""

from collections.abc import Collection, Iterator, Sequence

from metadata.cluster.decisions.balance import Nodes
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.minimum_replication import check_reassignment
from metadata.cluster.decisions.partitions import reassign, require_partition
from metadata.cluster.decisions.space import Sizes, Space
from metadata.cluster.decisions.topics import DRAIN, is_draining, require_topic
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import REASSIGNMENTS, require_level
from metadata.cluster.image import MetadataImage, Partition
from metadata.cluster.records import ConfigResourceType, ConfigSet, OperationKind, Record, WishSet

LEAVING = (OperationKind.DECOMMISSION, OperationKind.REPLACE)
CANCELLED_MAX = 1_000
"""Cancelling a broker's decommission or replacement also cancels the reassignments that move
replicas off it, but at most this many. The controller itself runs far fewer at once."""


def is_void(image: MetadataImage, kind: OperationKind, subject: int) -> bool:
    """Return whether a recorded operation is obsolete: its partition was deleted, its leaving
    broker no longer drains, or its broker was removed and has no registered successor."""
    if kind is OperationKind.REPLICAS:
        return subject not in image.groups
    if subject in image.brokers:
        return kind in LEAVING and not is_draining(image, subject)
    return not any(successor in image.brokers for successor in image.wishes[kind, subject])


def leaving_brokers(image: MetadataImage) -> dict[int, int | None]:
    """Return the brokers that are being decommissioned or replaced, each with its successor or
    None."""
    return {
        node: next(iter(successors), None)
        for (kind, node), successors in image.wishes.items()
        if kind in LEAVING and not is_void(image, kind, node)
    }


def request_operation(
    image: MetadataImage, kind: OperationKind, node: int, successor: int, has_stopped: bool = False
) -> Decision[None]:
    """Record an operation for a broker, unless it exists already. Only REPLACE uses `successor`."""
    require_level(image, REASSIGNMENTS, "reassignments of partitions")
    nodes = (successor,) if kind is OperationKind.REPLACE else ()
    if image.wishes.get((kind, node)) == nodes and not is_void(image, kind, node):
        return Decision((), None)
    for each in (node, *nodes):
        if each not in image.brokers:
            text = f"there is no broker with node id {each}"
            raise MetadataError(ErrorCode.BROKER_ID_NOT_REGISTERED, text)
    if kind is OperationKind.REPLACE and not image.brokers[node].fenced and not has_stopped:
        text = f"broker {node} is alive: use `quorate broker decommission`"
        raise MetadataError(ErrorCode.POLICY_VIOLATION, text)
    if kind is OperationKind.REPLACE and (successor == node or successor in leaving_brokers(image)):
        text = f"broker {successor} is leaving, so it cannot be the successor"
        raise MetadataError(ErrorCode.POLICY_VIOLATION, text)
    records: list[Record] = []
    if kind in LEAVING:
        records += _ended(image, (*LEAVING, OperationKind.REFILL), node)
        records.append(ConfigSet(ConfigResourceType.BROKER, str(node), DRAIN, "true"))
    return Decision((*records, WishSet(kind, node, nodes)), None)


def cancel_for_broker(image: MetadataImage, node: int) -> Decision[None]:
    """Cancel a broker's pending operations. A leaving broker stops draining and, if it is running,
    keeps the replicas that it still has."""
    records: list[Record] = [*_ended(image, (*LEAVING, OperationKind.REFILL), node)]
    if not records:
        raise MetadataError(
            ErrorCode.RESOURCE_NOT_FOUND, f"there is no pending operation for broker {node}"
        )
    broker = image.brokers.get(node)
    if broker is not None and node in (leaving := leaving_brokers(image)):
        records.append(ConfigSet(ConfigResourceType.BROKER, str(node), DRAIN, None))
        moving_away = [
            (topic.topic_id, number)
            for topic in image.topics.values()
            for number, each in enumerate(topic.partitions)
            if each.former and broker.replica in each.removing and not broker.fenced
            if (OperationKind.REPLICAS, each.group) not in image.wishes
            and all(other.node == node or other.node not in leaving for other in each.removing)
        ]
        for topic_id, number in moving_away[:CANCELLED_MAX]:
            records += reassign(image, topic_id, number, None).records
    return Decision(tuple(records), None)


def cancel_for_partition(image: MetadataImage, topic: str, number: int) -> Decision[None]:
    """Cancel the controller's long-running operation that brings a partition to its wanted brokers,
    for example after a damaged replica was deleted. The partition keeps its current assignment.

    Raises RESOURCE_NOT_FOUND if it has no such operation.
    """
    partition = require_partition(image, require_topic(image, topic), number)
    records = tuple(_ended(image, [OperationKind.REPLICAS], partition.group))
    if not records:
        raise MetadataError(
            ErrorCode.RESOURCE_NOT_FOUND, f"there is no pending operation for {topic}-{number}"
        )
    return Decision(records, None)


def reassign_all(
    image: MetadataImage,
    moves: Sequence[tuple[str, int, Nodes | None]],
    full: Collection[int] = (),
    sizes: Sizes | None = None,
    minimum: int = 1,
) -> Decision[list[MetadataError | None]]:
    """Start or cancel an operator's reassignments in one entry. The result has an error or None for
    each. `full` has the brokers whose disks are full.

    `minimum` is `min.replication.factor`. It does not apply to cancellations, nor to the
    controller's own moves, which remove a damaged replica before they replace it.
    """
    records: list[Record] = []
    errors: list[MetadataError | None] = []
    space = Space(image, full, sizes)
    for topic, number, nodes in moves:
        try:
            assigned = reassign(image, topic, number, nodes).records
            partition = require_topic(image, topic).partitions[number]
            if nodes is not None:
                check_reassignment(topic, image.wanted_replicas(partition), len(nodes), minimum)
            space.take(partition, nodes or ())
            records += [*assigned, *_replaced(image, partition, nodes)]
            errors.append(None)
        except MetadataError as error:
            errors.append(error.with_traceback(None))  # it would hold the request
    return Decision(tuple(records), errors)


def _replaced(image: MetadataImage, partition: Partition, nodes: Nodes | None) -> Iterator[Record]:
    """Yield the records that cancel the long-running operations that would undo an operator's
    reassignment of the partition to `nodes`.

    If the reassignment gives a replica to a broker that is being decommissioned or replaced, that
    broker stays in the cluster after all. Its `broker.drain.enable` is removed too, or it would
    never lead again.
    """
    own = [*_ended(image, [OperationKind.REPLICAS], partition.group)]
    yield from own
    for node in nodes or [each.node for each in partition.former]:
        if all(each.node != node for each in partition.replicas):
            yield from _ended(image, (*LEAVING, OperationKind.REFILL) if own else LEAVING, node)
            if node in image.brokers and node in leaving_brokers(image):
                yield ConfigSet(ConfigResourceType.BROKER, str(node), DRAIN, None)


def _ended(
    image: MetadataImage, kinds: Collection[OperationKind], subject: int
) -> Iterator[WishSet]:
    return (WishSet(kind, subject, None) for kind in kinds if (kind, subject) in image.wishes)
