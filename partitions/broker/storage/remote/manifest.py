"""Writes and reads a partition's manifest in the object store: the list of its segments, and all
else that a restore needs without the cluster.

A manifest's root object, its *head*, is `manifest-<term>-<number>`. It has the topic, the log start
and the newest segments. It is never changed: the leader writes the next one, and the highest name
counts. So nothing that a deposed leader writes, however late, takes the place of its successor's.
The folder may already have a higher head, from a diverged copy of the log. To get above that, the
leader uses that head's term in its names, and puts its own term in the high bits of the number.

Older segments are listed in further objects, *pages*, which link backwards, so a change costs the
same at any length of the log. A page is named after its last segment, and is deleted with it. It
lists only committed segments, and is written only after the page before it is stored. So any leader
can reuse another's pages.

Heads and pages consist of MAGIC, the CRC of the rest, and a CBOR map.
"""

import re
from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

import cbor2
from crc32c import crc32c

from partitions.broker.storage.remote.segments import (
    PAGE_BYTES_MAX,
    RemoteList,
    RemoteSegment,
    decode_page,
    encode_page,
)
from partitions.object_stores.seam import (
    BytesContent,
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
    page_of,
)
from raftlog.cbor_schema import BOOL, Bytes, CborTable, Id, Int, Map, Text
from raftlog.tasks import Call, run
from raftlog.thresholds import threshold
from raftlog.untrusted_cbor import decode_stored

MAGIC: Final = b"QTier\x00\x00\x01"
HEADS: Final = "manifest-"
"""The name of a manifest's root object (its head) begins with this. So it is listed after the
segments' objects, whose names begin with digits."""
PAGE_SEGMENTS = threshold(256, tiny=(2, 5))
OBJECT_BYTES_MAX: Final = 4 * 1024 * 1024
ATTEMPTS_MAX: Final = 5
"""Reading a manifest takes a listing, and then a read of the newest root object. That is tried this
often, since the leader may replace the object in between."""
Head = tuple[int, int]
"""The (term, number) in the name of a manifest's root object, its head. Of several in a folder, the
highest is the valid one."""
_TERM_SHIFT: Final = 32
_CONTESTED: Final = 1 << 31
_HEAD = re.compile(rf"{HEADS}([0-9]{{10}})-([0-9]{{20}})")
_PAGE = CborTable({"follows": BOOL, "rows": Bytes(PAGE_BYTES_MAX)})
"""An object with a part of the list of segments. With `follows`, its first row repeats the last one
of the preceding object, which links the two."""
_SUMMARY = CborTable(
    {
        "topic": Text(249, low=1),
        "topic_id": Id(16),
        "partitions": Int(1, 2**31 - 1),
        "settings": Map(Text(32_768)),
        "log_start": Int(0, 2**63 - 1),
    }
)


class BadManifest(ObjectStoreError):
    """The manifest is damaged or incomplete, or of a later release."""


class TopicFacts(NamedTuple):
    """The description of a topic that each of its partitions' manifests repeats."""

    topic: str
    topic_id: bytes
    partitions: int
    settings: Mapping[str, str]
    """The topic's own settings, and its effective retention. No topic setting is a secret."""


class RemoteManifest(NamedTuple):
    """A partition as its leader has last described it in the object store."""

    topic: str
    topic_id: bytes
    partitions: int
    settings: dict[str, str]
    log_start: int
    """May lie inside the first segment."""
    end: int
    """The end offset of the last segment; the log start if there is none."""
    segments: tuple[RemoteSegment, ...]
    """Oldest first, without gaps."""


class ManifestPage(NamedTuple):
    """A part of a manifest's list of remote segments, which is stored in one object. `previous` is
    the segment just before `segments`; the key of the object with the preceding part is derived
    from it."""

    previous: RemoteSegment | None
    segments: tuple[RemoteSegment, ...]


def head_key(prefix: str, term: int, number: int) -> str:
    """Return the key of a manifest's root object (its head) in the partition's folder `prefix`.
    These keys sort by term and then by number."""
    return f"{prefix}/{HEADS}{term:010d}-{number:020d}"


def parse_head(key: str) -> Head | None:
    """Return the term and number in the key of a manifest's root object (its head); None for any
    other key."""
    found = _HEAD.fullmatch(key.rpartition("/")[2])
    return None if found is None else (int(found[1]), int(found[2]))


def is_contested(head: Head) -> bool:
    """Return whether the name of a manifest's root object has the flag that its writer sets
    after finding another cluster's manifest in the folder. The flag makes that cluster stop its
    uploads."""
    return bool(head[1] & _CONTESTED)


def page_key(last: RemoteSegment) -> str:
    """Return the key of the object that lists a part of a partition's remote segments, ending with
    the segment `last`."""
    return f"{last.stem}.list"


# --- writing


class ManifestWriter:
    """Writes a partition's manifests during one term of its leader, one `write` at a time."""

    def __init__(
        self, store: ObjectStore, prefix: str, term: int, page_segments: int | None = None
    ) -> None:
        self.head = (term, 0)
        """The (term, number) of the last head that was stored; only valid if `has_written`."""
        self.has_written = False
        self._term = term
        self._tried = self.head
        """The (term, number) of the last attempt. Even a failed write may have taken effect."""
        self._store = store
        self._prefix = prefix
        self._page_segments = page_segments or PAGE_SEGMENTS
        self._paged: RemoteSegment | None = None
        """A manifest lists older segments in separate objects, which are written only once. Those
        objects cover the segments up to and including this one."""
        self._has_looked = False

    def is_below(self, head: Head | None) -> bool:
        """Return whether a manifest with the (term, number) `head` supersedes all that this writer
        has tried to store."""
        return head is not None and head > self._tried

    def rise_above(self, head: Head | None, *, contested: bool) -> None:
        """Make this writer's further manifests supersede the one with the (term, number) `head`, by
        giving them higher names. `contested` adds a flag that stops another cluster which writes to
        the same folder.

        The caller must have confirmed that no later leader of the same log wrote `head`.
        """
        if head is not None and self.is_below(head):
            number = self._term << _TERM_SHIFT | _CONTESTED * contested
            self._tried = head[0] + (number <= head[1]), number
            self._paged, self._has_looked = None, True  # the pages may be another history's

    async def write(self, facts: TopicFacts, log_start: int, segments: RemoteList) -> None:
        """Store a new manifest that lists `segments`: first any missing pages (objects that list
        the older segments), then its root object. Raises ObjectStoreError."""
        if not self._has_looked and len(segments) >= self._page_segments:
            self._paged = await self._paged_before()
        self._has_looked = True
        if self._paged is not None and not segments.names(self._paged.data_key):
            self._paged = None
        while True:
            rest = segments if self._paged is None else segments.since(self._paged.end)
            page = ManifestPage(self._paged, tuple(islice(rest, self._page_segments)))
            if len(page.segments) < self._page_segments:
                break
            await self._put(page_key(page.segments[-1]), page, {})
            self._paged = page.segments[-1]
        # The head comes last, so that every page it leads to is stored. A failed write may still
        # arrive later, so its name is never used again.
        head = self._tried = self._tried[0], self._tried[1] + 1
        summary = facts._asdict() | {"settings": dict(facts.settings), "log_start": log_start}
        await self._put(head_key(self._prefix, *head), page, summary)
        self.head, self.has_written = head, True

    async def _paged_before(self) -> RemoteSegment | None:
        """Return the last segment that earlier leaders have listed in a page (a manifest's
        object for older segments). If that is unknown, return None, so that all pages are
        written again."""
        try:
            return (await newest_head(self._store, self._prefix))[1].previous
        except ObjectMissing, BadManifest:
            return None

    async def _put(self, key: str, page: ManifestPage, more: Mapping[str, object]) -> None:
        follows = page.previous is not None
        rows = [each for each in (page.previous, *page.segments) if each is not None]
        body = cbor2.dumps({**more, "follows": follows, "rows": encode_page(rows) if rows else b""})
        data = MAGIC + crc32c(body).to_bytes(4, "big") + body
        await Call[None](partial(self._store.put, key, BytesContent(data)))


# --- reading


def read_manifest(
    store: ObjectStore, prefix: str, done: Callable[[RemoteManifest | ObjectStoreError], None]
) -> None:
    """Read the manifest in a partition's folder. The error is ObjectMissing if it has none."""
    run(_whole(store, prefix), done, ObjectStoreError)


async def _whole(store: ObjectStore, prefix: str) -> RemoteManifest:
    manifest, page = await newest_head(store, prefix)
    pages = [page]
    while (last := pages[-1].previous) is not None and last.end > manifest.log_start:
        key = page_key(last)
        try:
            pages.append(_decode(prefix, key, await _get(store, key), _PAGE)[1])
        except ObjectMissing:
            raise BadManifest(f"{key}, a part of the manifest, is missing") from None
        if pages[-1].segments[-1:] != (last,):
            raise BadManifest(f"{key} is a part of another manifest")
    rows = [row for page in reversed(pages) for row in page.segments]
    segments = tuple([row for row in rows if row.end > manifest.log_start])
    # A page may be that of a later leader, who has seen a higher log start.
    log_start = max(manifest.log_start, segments[0].base if segments else 0)
    return manifest._replace(log_start=log_start, segments=segments)


async def newest_head(store: ObjectStore, prefix: str) -> tuple[RemoteManifest, ManifestPage]:
    """Read the newest manifest in a partition's folder, without the separate objects that list its
    older segments. Return it with no segments, and beside it the newest segments. Raises
    ObjectStoreError."""
    for _ in range(ATTEMPTS_MAX):
        newest, keys, more = "", [f"{prefix}/{HEADS}"], True
        while more:
            keys, more = await page_of(store, prefix, keys[-1])
            newest = max([newest, *filter(parse_head, keys)])
        if not newest:
            raise ObjectMissing(f"{prefix} has no manifest")
        try:
            return decode_head(prefix, newest, await _get(store, newest))
        except ObjectMissing:
            continue
    raise BadManifest(f"the manifest of {prefix} changes faster than it can be read")


async def read_head(
    store: ObjectStore, prefix: str, head: Head
) -> tuple[RemoteManifest, ManifestPage]:
    """Read and decode the root object of the manifest with the (term, number) `head`, whether or
    not that is the newest. Raises ObjectStoreError."""
    key = head_key(prefix, *head)
    return decode_head(prefix, key, await _get(store, key))


def decode_head(prefix: str, key: str, data: bytes) -> tuple[RemoteManifest, ManifestPage]:
    """Decode a manifest's root object. Return the manifest with an empty list of segments, and
    separately the newest segments, which that object lists itself. Raises BadManifest."""
    values, page = _decode(prefix, key, data, _SUMMARY)
    last = page.segments[-1] if page.segments else page.previous
    end = max(values["log_start"], 0 if last is None else last.end)
    return RemoteManifest(**values, end=end, segments=()), page


async def _get(store: ObjectStore, key: str) -> bytes:
    return await Call[bytes](partial(store.get, key, 0, OBJECT_BYTES_MAX, background=True))


def _decode(
    prefix: str, key: str, data: bytes, fields: CborTable
) -> tuple[dict[str, Any], ManifestPage]:
    if not data.startswith(MAGIC):
        raise BadManifest(f"{key} is not a manifest, or is one of a later release")
    crc, body = data[len(MAGIC) : len(MAGIC) + 4], data[len(MAGIC) + 4 :]
    if crc != crc32c(body).to_bytes(4, "big"):
        raise BadManifest(f"{key} is damaged: its checksum does not match")
    try:
        raw = decode_stored(body, depth_max=4)
        values, links = fields.unpack(raw), _PAGE.unpack(raw)
        stored = decode_page(links["rows"]) if links["rows"] or links["follows"] else ()
    except ValueError as error:
        raise BadManifest(f"{key} is damaged: {error}") from None
    rows = tuple([each._replace(prefix=prefix) for each in stored])  # the folder may be a copy
    return values, ManifestPage(rows[0], rows[1:]) if links["follows"] else ManifestPage(None, rows)
