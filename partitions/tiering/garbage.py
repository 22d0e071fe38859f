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
    """The committed state of a partition, as its leader has seen it in its own term."""

    prefix: str
    term: int
    log_start: int
    segments: RemoteList
    head: Head
    """This term's stored manifest that says the same; the next one if tiering is off, so that no
    manifest is left."""
    serial: int
    """That of the term's uploads from now on."""

    def has(self, key: str) -> bool:
        """May this object be removed? Not if it is in another folder, or no broker wrote it."""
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
        """The same if no successor has written it, and an operator has given up all that is from
        another history: that may have any term and serial."""
        name = parse_key(key)
        if name is None or (name.term, name.serial) == (self.term, self.serial):
            return self.has(key)
        return self._replace(term=name.term + 1).has(key)
