"""Bundles the parts of a broker that its jobs of tiered storage need, such as the object store and
the cluster's metadata."""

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
    """The parts of a broker that all its jobs of tiered storage use."""

    reactor: Reactor
    fs: FileSystem
    store: ObjectStore
    ownership: Ownership
    queues: Queues
    image: Callable[[], MetadataImage]
    catch_up: Callable[[OnDone], None]
    """Calls back with True once the image has all that was committed before the call."""
