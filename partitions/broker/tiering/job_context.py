"""What the jobs of tiered storage need from their broker."""

from collections.abc import Callable
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from partitions.broker.tiering.ownership import Ownership
from partitions.broker.tiering.scheduler import Queues
from partitions.object_stores.seam import ObjectStore
from raftlog.seams import FileSystem, Reactor

OnDone = Callable[[bool], None]


class JobContext(NamedTuple):
    reactor: Reactor
    fs: FileSystem
    store: ObjectStore
    ownership: Ownership
    queues: Queues
    image: Callable[[], MetadataImage]
    catch_up: Callable[[OnDone], None]
    """Calls back with True once the image has all that was committed before the call."""
