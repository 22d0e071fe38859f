"""The cluster's metadata at one position of the metadata log, as values that never change.

A `MetadataImage` is the result of all records up to a position. Applying an entry creates a new
image and an `ImageDelta` with the changes. The old image stays valid, so readers have a consistent
view without a lock. Rules of this package:

- Pure: no clock, no randomness, no input or output. Equal records give equal images.
- An entry is applied whole or not at all. Each map that an entry touches is copied once per
  entry, not once per record; maps that it does not touch are shared with the old image.
- A record that contradicts the image raises ImageError: the replica must stop, not guess.
- A snapshot is the shortest list of records that rebuilds the image, in an order that only
  the state decides. Its hash is the image's state hash.

Start reading at `state`, then `draft` (applying), `delta` (comparing), `snapshot`.
"""

from metadata.cluster.image.delta import ImageDelta, PartitionChange, ValueChange, difference
from metadata.cluster.image.draft import apply_records
from metadata.cluster.image.snapshot import decode_snapshot, encode_snapshot, state_hash
from metadata.cluster.image.state import (
    EMPTY_IMAGE,
    BrokerImage,
    Cluster,
    MetadataImage,
    Partition,
    Topic,
)

__all__ = [
    "EMPTY_IMAGE",
    "BrokerImage",
    "Cluster",
    "ImageDelta",
    "MetadataImage",
    "Partition",
    "PartitionChange",
    "Topic",
    "ValueChange",
    "apply_records",
    "decode_snapshot",
    "difference",
    "encode_snapshot",
    "state_hash",
]
