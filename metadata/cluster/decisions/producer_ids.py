"""Producer ids, allotted to brokers in blocks so that handing one out costs no round trip."""

from dataclasses import dataclass

from metadata.cluster.decisions.brokers import require_broker
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ProducerIdsAllotted

BLOCK_SIZE = 1000
"""The controller allots producer ids to a broker in blocks of this many, as Kafka does
(KIP-730)."""
_PRODUCER_ID_MAX = 2**63 - 1


@dataclass(frozen=True, slots=True)
class ProducerIdBlock:
    """Ids `first` to `first + count - 1`, which the broker alone may hand out."""

    first: int
    count: int


def allot_producer_ids(
    image: MetadataImage, node: int, epoch: int, wall_ms: int = 0
) -> Decision[ProducerIdBlock]:
    """Allot the next block of producer ids to a registered broker.

    The wall clock is a second lower bound for the ids. Metadata that was rolled back has forgotten
    some blocks, while their producers still run and partitions still know their sequence numbers. A
    new producer with such an id would have its records dropped as duplicates.

    Raises BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH, or POLICY_VIOLATION once all 2**63 ids are
    used.
    """
    require_broker(image, node, epoch)
    first = max(image.next_producer_id, wall_ms * BLOCK_SIZE)
    if first > _PRODUCER_ID_MAX - BLOCK_SIZE:
        raise MetadataError(ErrorCode.POLICY_VIOLATION, "all producer ids are used up")
    record = ProducerIdsAllotted(node, first, BLOCK_SIZE)
    return Decision((record,), ProducerIdBlock(first, BLOCK_SIZE))
