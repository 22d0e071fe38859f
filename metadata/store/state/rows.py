"""A row: one version of a key, as a plain tuple. `packing` stores it as bytes.

The constants are the indexes of a row's fields. Conditions and sort orders name fields by them too.
"""

from typing import Final

Row = tuple[bytes, bytes, int, int, int, int]
KEY: Final = 0
VALUE: Final = 1
CREATED: Final = 2
"""The revision in which the key was created, after its last deletion."""
MODIFIED: Final = 3
"""The revision in which this version was written."""
VERSION: Final = 4
"""The number of the key's writes since its creation, from 1. A tombstone has 0: the key was deleted
in revision MODIFIED."""
LEASE: Final = 5
"""The id of the key's lease, or 0 if it has none."""
FIELDS: Final = 6


def deleted(key: bytes, revision: int) -> Row:
    """Build a tombstone, the row that marks the deletion of a key."""
    return (key, b"", 0, revision, 0, 0)
