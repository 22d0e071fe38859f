"""The seam of object stores: what the broker asks of S3, GCS, Azure, a folder or a simulation.

Rules of every store:
- Methods are called on the event loop, and return at once. `done` is called on the loop, exactly
  once, never before the method has returned, and within a time limit.
- `done` gets the result or a `ObjectStoreError`. Its text is a sentence without credentials.
- An object is visible completely or not at all, and durable when `done` reports success. A write
  or a removal that has failed may still take effect, also much later.
- Requests end in any order. Those of consumers never wait behind the others.
- Keys are relative to the cluster's URL, with `/` between their parts (`is_key`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from raftlog.tasks import Call

PAGE_OBJECTS_MAX = 1000
"""Objects in a page of a listing, and keys in one removal: S3's limit of both."""
PART_BYTES = 8 * 1024 * 1024
"""Content is read in parts of this size. S3 takes up to 10,000 parts, of at least 5 MiB."""
GET_BYTES_MAX = 256 * 1024 * 1024
KEY_CHARACTERS_MAX = 768
"""S3 and GCS allow 1,024 bytes, together with the path of the URL."""
_PART = re.compile(r"[A-Za-z0-9._=+-]{1,255}")


def is_key(key: str) -> bool:
    """Can all stores take this as a key, or as a folder's name, without escaping it?"""
    return len(key) <= KEY_CHARACTERS_MAX and all(
        _PART.fullmatch(part) and part not in (".", "..") for part in key.split("/")
    )


class ObjectStoreError(Exception):
    """A request has failed. One of the classes below."""


class ObjectMissing(ObjectStoreError):
    """The store has answered that there is no such object."""


class ObjectStoreDenied(ObjectStoreError):
    """An operator has to act: the credentials, the permissions, the bucket or the settings are
    wrong."""


class ObjectStoreUnavailable(ObjectStoreError):
    """The store is slow, throttles, fails or cannot be reached. Try again after a pause."""


class ObjectStoreStalled(ObjectStoreUnavailable):
    """The request has made no progress, although it was given time and was repeated."""


class ContentFailed(ObjectStoreError):
    """What was to be uploaded could not be read. `__cause__` says why."""


class Content(Protocol):
    """The bytes of an object that is to be written."""

    @property
    def size(self) -> int:
        """The length of the object."""

    def read(self, position: int, length: int) -> bytes:
        """Exactly these bytes. It runs on a thread of the store and may block. The parts are read
        once each, in their order. Any exception ends the upload, and leaves no object."""


class BytesContent:
    """Content that is in memory."""

    def __init__(self, data: bytes) -> None:
        self.size = len(data)
        self._data = data

    def read(self, position: int, length: int) -> bytes:
        """A slice."""
        return self._data[position : position + length]


def read_part(content: Content, position: int, length: int) -> bytes:
    """For stores: a part of `content`, or ContentFailed."""
    try:
        data = content.read(position, length)
    except Exception as error:
        raise ContentFailed(f"the data to upload cannot be read: {error}") from error
    if len(data) != length:
        raise ContentFailed(f"the data to upload ends at byte {position + len(data)}")
    return data


class ObjectInfo(NamedTuple):
    """An object in a listing."""

    key: str
    size: int
    modified_ms: int
    """By the store's clock."""


class ObjectListing(NamedTuple):
    """A page of objects, ordered by key."""

    objects: tuple[ObjectInfo, ...]
    more: bool
    """Ask again, after the last key. Only this says so: a page may be short, but never empty."""


Done = Callable[[ObjectStoreError | None], None]
OnBytes = Callable[[bytes | ObjectStoreError], None]
OnListing = Callable[[ObjectListing | ObjectStoreError], None]
OnFolders = Callable[[tuple[str, ...] | ObjectStoreError], None]


class ObjectUpload(Protocol):
    """A `put` that has not ended."""

    def cancel(self) -> None:
        """Stop after the current part. `done` is still called; the object may exist."""


class ObjectStore(Protocol):
    """A bucket, or a part of one."""

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        """Write an object, part by part. It replaces one with the same key."""

    def get(
        self, key: str, position: int, length: int, done: OnBytes, *, background: bool = False
    ) -> None:
        """Read up to `length` bytes: fewer, or none, only where the object ends. `background`: no
        consumer waits for them."""

    def copy(self, source: str, key: str, done: Done) -> None:
        """Write the object `source` as `key` too, inside the store."""

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """A page of the objects at any depth below `folder` (no `/` at its end), whose keys are
        greater than `after`. A folder that does not exist is empty."""

    def folders(self, folder: str, done: OnFolders) -> None:
        """The names of the folders directly in `folder`, in order; "" is the top."""

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Remove up to PAGE_OBJECTS_MAX objects. Missing ones are no error."""


class DeferredUpload:
    """An `ObjectUpload` that begins after a check, and can be cancelled before that."""

    def __init__(self, key: str, content: Content, done: Done) -> None:
        self._request = key, content, done
        self._is_cancelled = False
        self._begun: ObjectUpload | None = None

    def begin(self, store: ObjectStore) -> None:
        """The check has passed."""
        key, content, done = self._request
        if self._is_cancelled:
            done(ObjectStoreUnavailable("the upload was cancelled"))
        else:
            self._begun = store.put(key, content, done)

    def cancel(self) -> None:
        """See `ObjectUpload`."""
        self._is_cancelled = True
        if self._begun is not None:
            self._begun.cancel()


async def page_of(store: ObjectStore, folder: str, after: str) -> tuple[list[str], bool]:
    """The keys of a page of a listing, and whether there are more."""
    page = await Call[ObjectListing](partial(store.list, folder, after))
    return [each.key for each in page.objects], page.more
