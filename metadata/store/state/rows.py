"""This module defines a row, which is one version of a key as a plain tuple. `packing` stores it as
bytes.

The constants are the indexes of a row's fields. Conditions and sort orders name fields by them too.
"""

from __future__ import annotations

from typing import Final

Row = tuple[bytes, bytes, int, int, int, int]
KEY: Final = 0
VALUE: Final = 1
CREATED: Final = 2
"""This field of a row is the revision in which the key was created, after its last deletion."""
MODIFIED: Final = 3
"""This field of a row is the revision in which this version was written."""
VERSION: Final = 4
"""This field of a row counts the key's writes since its creation, from 1. The value 0 marks a
tombstone: the key was deleted in revision MODIFIED."""
LEASE: Final = 5
"""This field of a row is the id of the key's lease, or 0 if it has none."""
FIELDS: Final = 6


def deleted(key: bytes, revision: int) -> Row:
    """Build a tombstone, the row that marks the deletion of a key."""
    return (key, b"", 0, revision, 0, 0)
