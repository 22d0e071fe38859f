"""The layout of a bbolt database file, version 2.

A file consists of pages. Each begins with HEAD, and may be followed by overflow pages, which
continue it without a head. All integers are little-endian.

- Pages 0 and 1 describe the file with META and its checksum. The later transaction counts.
- A freelist page has the numbers of unused pages.
- A bucket is a tree of sorted key-value pairs. Leaf pages have the pairs, and branch pages have the
  first key and the number of each child page. Both begin with one element for each entry, which
  gives the position of the key relative to the element. A pair's value follows its key.
- The root bucket lists the other buckets. Each value is a BUCKET. If its root is 0, the bucket is
  inline, and its single leaf page follows.
"""

from struct import Struct
from typing import Final

Pair = tuple[bytes, bytes]
"""A pair is one entry of a bucket: a key and its value."""

HEAD: Final = Struct("<QHHI")
"""A page's head has its number, kind, count of elements and count of overflow pages."""
BRANCH_PAGE, LEAF_PAGE, META_PAGE, FREELIST_PAGE = 1, 2, 4, 16

BRANCH: Final = Struct("<IIQ")
"""An element of a branch page has the key's offset and size, and the child page's number."""
LEAF: Final = Struct("<IIII")
"""An element of a leaf page has flags, the key's offset and size, and the value's size."""
IS_BUCKET: Final = 1
"""The flag of an element whose value is a bucket, as in the root bucket."""

BUCKET: Final = Struct("<QQ")
"""A bucket's header has the number of its root page, and a counter that etcd does not use."""
META: Final = Struct("<IIII16sQQQ")
"""A meta page has MAGIC, VERSION, the page size, flags, the root bucket, the number of the freelist
page, the count of pages in use, and the transaction id."""
CHECKSUM: Final = Struct("<Q")
MAGIC: Final = 0xED0CDAED
VERSION: Final = 2


def checksum(meta: bytes) -> int:
    """Return the 64-bit FNV-1a hash, which bbolt uses as the checksum of a meta page."""
    value = 0xCBF29CE484222325
    for byte in meta:
        value = (value ^ byte) * 0x100000001B3 % 2**64
    return value
