"""Defines the interface through which the broker uses S3, GCS, Azure, a folder or a simulated
object store.

Every implementation keeps these rules:

- Methods are called on the event loop, and return at once. The callback `done` is called on the
  loop, exactly once, never before the method has returned, and within a timeout.
- `done` gets the result or an `ObjectStoreError`, whose message contains no credentials.
- An object is visible completely or not at all, and is durable when `done` reports success. A write
  or a deletion that has failed may still take effect, even much later.
- Requests complete in any order. Reads for consumers never wait behind other requests.
- Keys are relative to the cluster's URL, with `/` between their parts (`is_key`).
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from raftlog.tasks import Call

PAGE_OBJECTS_MAX = 1000
"""A page of a listing has at most this many objects, and a deletion at most this many keys. Both
are S3's limits."""
PART_BYTES = 8 * 1024 * 1024
"""An upload's content is read in parts of this size. S3 allows up to 10,000 parts in a multipart
upload, of at least 5 MiB each."""
GET_BYTES_MAX = 256 * 1024 * 1024
REPEATED_READS_MAX = 4
"""Beyond its limit on reads for consumers, a broker runs this many that repeat stalled ones."""
KEY_CHARACTERS_MAX = 768
"""An object's key may have at most this many characters. S3 and GCS allow 1,024 bytes, which must
also hold the path of the store's URL in front of the key."""
_PART = re.compile(r"[A-Za-z0-9._=+-]{1,255}")


def is_key(key: str) -> bool:
    """Return whether the string is valid as an object's key or a folder's name, which means that
    all supported object stores accept it without escaping."""
    return len(key) <= KEY_CHARACTERS_MAX and all(
        _PART.fullmatch(part) and part not in (".", "..") for part in key.split("/")
    )


class ObjectStoreError(Exception):
    """A request to an object store has failed. Only subclasses are raised."""


class ObjectMissing(ObjectStoreError):
    """The object store has responded that the requested object does not exist."""


class ObjectStoreDenied(ObjectStoreError):
    """The request failed because the credentials, permissions, bucket or settings are wrong. An
    operator has to fix that."""


class ObjectStoreUnavailable(ObjectStoreError):
    """The store is slow, throttles, fails or cannot be reached. Try again after a pause."""


class ObjectStoreStalled(ObjectStoreUnavailable):
    """A request to the object store has made no progress, even after waiting and retrying."""


class ContentFailed(ObjectStoreError):
    """The local data for an upload could not be read. `__cause__` has the original error."""


class Content(Protocol):
    """Supplies the bytes of an object that is to be uploaded."""

    @property
    def size(self) -> int:
        """Return the object's length in bytes."""

    def read(self, position: int, length: int) -> bytes:
        """Return exactly `length` bytes from `position`.

        It runs in a worker thread, and may block. Each part is read once, in order. Any exception
        aborts the upload, and leaves no object.
        """


class BytesContent:
    """Implements `Content` for an upload of bytes that are already in memory."""

    def __init__(self, data: bytes) -> None:
        self.size = len(data)
        self._data = data

    def read(self, position: int, length: int) -> bytes:
        """Return `length` bytes of the data from `position`."""
        return self._data[position : position + length]


def read_part(content: Content, position: int, length: int) -> bytes:
    """Read one part of an upload's content. Raises ContentFailed if the read fails or returns too
    few bytes."""
    try:
        data = content.read(position, length)
    except Exception as error:
        raise ContentFailed(f"the data to upload cannot be read: {error}") from error
    if len(data) != length:
        raise ContentFailed(f"the data to upload ends at byte {position + len(data)}")
    return data


class ObjectInfo(NamedTuple):
    """Describes one object in a listing of an object store."""

    key: str
    size: int
    modified_ms: int
    """The time of the object's last modification, by the object store's clock."""


class ObjectListing(NamedTuple):
    """A page of objects, ordered by key."""

    objects: tuple[ObjectInfo, ...]
    more: bool
    """Whether more objects follow, which are listed by passing this page's last key. A short page
    does not mean the end, and a page with `more` is never empty."""


Done = Callable[[ObjectStoreError | None], None]
OnBytes = Callable[[bytes | ObjectStoreError], None]
OnProgress = Callable[[], None]
OnListing = Callable[[ObjectListing | ObjectStoreError], None]
OnFolders = Callable[[tuple[str, ...] | ObjectStoreError], None]


class ObjectUpload(Protocol):
    """A handle with which a running `ObjectStore.put` can be cancelled."""

    def cancel(self) -> None:
        """Stop the upload after its current part. Its callback is still called, and the object may
        exist afterwards."""


class ObjectStore(Protocol):
    """Gives non-blocking access to the objects below one URL: a bucket, or a prefix in one."""

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        """Upload an object part by part, replacing any object with the same key."""

    def get(
        self,
        key: str,
        position: int,
        length: int,
        done: OnBytes,
        *,
        background: bool = False,
        on_progress: OnProgress | None = None,
    ) -> None:
        """Read up to `length` bytes from `position`. The result is only shorter where the object
        ends.

        `background` means that no consumer waits for the bytes. `on_progress` is called as they
        arrive, perhaps in a worker thread, so it should only note the time.
        """

    def copy(self, source: str, key: str, done: Done) -> None:
        """Copy the object `source` to `key`, inside the store."""

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """List one page of the objects at any depth below `folder` whose keys are greater than
        `after`.

        `folder` has no trailing `/`. A folder that does not exist is empty.
        """

    def folders(self, folder: str, done: OnFolders) -> None:
        """List the names of the folders directly in `folder`, sorted. The empty string is the top
        level."""

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Delete up to PAGE_OBJECTS_MAX objects. A missing object is not an error."""


class DeferredUpload:
    """A handle for an upload that is requested now, but only sent to the object store when `begin`
    is called. That lets the caller check something first. It can be cancelled before or after it
    has begun."""

    def __init__(self, key: str, content: Content, done: Done) -> None:
        self._request = key, content, done
        self._is_cancelled = False
        self._begun: ObjectUpload | None = None

    def begin(self, store: ObjectStore) -> None:
        """Start the deferred upload to `store`. If it was cancelled meanwhile, call its completion
        callback with an error instead."""
        key, content, done = self._request
        if self._is_cancelled:
            done(ObjectStoreUnavailable("the upload was cancelled"))
        else:
            self._begun = store.put(key, content, done)

    def cancel(self) -> None:
        """Cancel the upload, whether or not it has begun."""
        self._is_cancelled = True
        if self._begun is not None:
            self._begun.cancel()


async def page_of(store: ObjectStore, folder: str, after: str) -> tuple[list[str], bool]:
    """Return the keys of one page of a listing, and whether more follow."""
    page = await Call[ObjectListing](partial(store.list, folder, after))
    return [each.key for each in page.objects], page.more
