"""Which objects of a partition may be removed.

The answer rests on what a confirmed leader knew at one moment, and stays right for ever. So it does
not matter if the leader is deposed between its listing and its removal, or if the store carries out
the removal an hour later:

- All entries of earlier terms that will ever be committed are committed at that moment. An object
  of such a term that is not named will never be.
- An object of the leader's own term may be on its way, or named by an entry that is not committed
  yet, unless it has a serial from before tiering was turned off. Nothing is known of later terms.
- Whatever its term, an object that ends below the committed log start is of no use.

All this holds for the objects of one history. `claim` finds those of another.
"""

from __future__ import annotations

from typing import NamedTuple

from partitions.storage.remote.manifest import Head, parse_head
from partitions.storage.remote.segments import RemoteList, parse_key


class RemoteGarbage(NamedTuple):
    """Decides which objects of a partition may be deleted, from the committed state that its leader
    has seen in its own term."""

    prefix: str
    term: int
    log_start: int
    segments: RemoteList
    head: Head
    """Manifest heads below this one are garbage. It is the stored head that describes this state;
    if tiering is off, it is the one after that, so that no manifest is left."""
    serial: int
    """The leader's uploads from now on have this serial. Its earlier ones are garbage unless
    named."""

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
        """Return whether the object `key` is garbage, or belongs to another history of the log,
        whose objects may have any term and serial.

        Use this only after an operator has given those up, and if no later leader can have written
        `key`.
        """
        name = parse_key(key)
        if name is None or (name.term, name.serial) == (self.term, self.serial):
            return self.has(key)
        return self._replace(term=name.term + 1).has(key)
