"""Decides which objects in a partition's folder of the object store may be deleted.

The decision rests on the log's committed list of remote segments, as a confirmed leader saw it at
one moment, and stays right for ever. So it does not matter if the leader is deposed between its
listing and its deletion, or if the store carries out the deletion an hour later. An object's key
has the term in which it was uploaded, and a serial number:

- All entries of earlier terms that will ever be committed are committed at that moment. So an
  object of such a term that is not in the list never will be.
- An object of the leader's own term may still get into the list, unless its serial number is from
  before tiering was turned off. Nothing is known of later terms.
- Whatever its term, an object that ends below the committed log start is of no use.

All this assumes that only this log's leaders have written the folder. `claim` detects the objects
of a diverged copy of the log.
"""

from typing import NamedTuple

from partitions.broker.storage.remote.manifest import Head, parse_head
from partitions.broker.storage.remote.segments import RemoteList, parse_key


class RemoteGarbage(NamedTuple):
    """Decides which objects may be deleted, from what a leader saw committed in its own term."""

    prefix: str
    term: int
    log_start: int
    segments: RemoteList
    head: Head
    """The (term, number) of the leader's last manifest; lower ones may be deleted. If tiering is
    off, it is one higher, so that all are deleted."""
    serial: int
    """The serial number in the keys of the leader's current uploads. Its uploads with a lower one
    may be deleted, unless `segments` lists them."""

    def has(self, key: str) -> bool:
        """Return whether the object `key` may be deleted. That is never so for an object in another
        folder, or one that no broker wrote."""
        if key.rpartition("/")[0] != self.prefix:
            return False
        head = parse_head(key)
        if head is not None:
            return head < self.head
        name = parse_key(key)
        if name is None or self.segments.names(name._replace(suffix="log").key):
            return False
        return name.end <= self.log_start or (name.term, name.serial) < (self.term, self.serial)

    def has_or_is_foreign(self, key: str) -> bool:
        """Return whether the object `key` is garbage, or is a segment that a diverged copy of the
        log has uploaded. Unlike `has`, this also accepts unlisted segments of later terms.

        Use this only after an operator has approved their deletion, and if no later leader of this
        log can have written `key`.
        """
        name = parse_key(key)
        if name is None or (name.term, name.serial) == (self.term, self.serial):
            return self.has(key)
        return self._replace(term=name.term + 1).has(key)
