"""One version of a key as a plain tuple; `packing` keeps it as bytes.

Comparisons and sorting name its fields by these numbers too.
"""

from __future__ import annotations

from typing import Final

Row = tuple[bytes, bytes, int, int, int, int]
KEY: Final = 0
VALUE: Final = 1
CREATED: Final = 2
"""Revision of the key's creation, since its last deletion."""
MODIFIED: Final = 3
"""Revision of this version."""
VERSION: Final = 4
"""Writes since it was created, from 1; 0: the key was deleted in revision MODIFIED."""
LEASE: Final = 5
"""0: none."""
FIELDS: Final = 6


def deleted(key: bytes, revision: int) -> Row:
    """A version that marks the deletion of the key."""
    return (key, b"", 0, revision, 0, 0)
