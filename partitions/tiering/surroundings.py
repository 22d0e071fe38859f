"""What the jobs of tiered storage use of their broker."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from partitions.object_stores.seam import ObjectStore
from partitions.tiering.ownership import Ownership
from partitions.tiering.scheduler import Queues
from raftlog.seams import FileSystem, Reactor

OnDone = Callable[[bool], None]


class Surroundings(NamedTuple):
    """One per broker."""

    reactor: Reactor
    fs: FileSystem
    store: ObjectStore
    ownership: Ownership
    queues: Queues
    image: Callable[[], MetadataImage]
    catch_up: Callable[[OnDone], None]
    """Calls back with True when the image has all that was committed before the call."""
