"""An object store in memory, on virtual time, that is as slow and as unreliable as a test wants.

A `MemoryBucket` holds the objects, and outlives the brokers. Each broker process accesses it
through its own `MemoryObjectStore`.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from random import Random
from typing import NamedTuple

from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    PART_BYTES,
    Content,
    Done,
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreError,
    ObjectStoreUnavailable,
    OnBytes,
    OnFolders,
    OnListing,
    OnProgress,
    is_key,
    read_part,
)
from raftlog.seams import Reactor
from raftlog.testing.reactor import VirtualReactor


class Fate(NamedTuple):
    """The timing and the outcome that a test chooses for one request to the object store."""

    answer_us: int = 1000
    """The caller gets its response after this time."""
    effect_us: int | None = 500
    """The request takes effect after this time, or never if None. So a request may fail for its
    caller, and still take effect later."""
    error: ObjectStoreError | None = None
    """If set, the caller gets this error instead of the result."""
    progress_us: Sequence[int] = ()
    """A read reports after each of these times that bytes have arrived."""


class MemoryBucket:
    """The content of a simulated object store, which tests may read and change directly."""

    def __init__(self, clock: VirtualReactor | None = None) -> None:
        """Create an empty bucket. With a `clock` that outlives the processes, a write takes effect
        even if its sender has crashed."""
        self.objects: dict[str, bytes] = {}
        self.modified_ms: dict[str, int] = {}
        self.page_objects = PAGE_OBJECTS_MAX
        self.requests: Counter[str] = Counter()
        """By operation: put, get, copy, list, folders and delete."""
        self.fate: Callable[[str, str, Random], Fate] = lambda operation, key, random: Fate()
        self.on_change: Callable[[str, bytes | None], None] = lambda key, data: None
        """Called before an object is written, or, with None as the data, deleted."""
        self.foreign: set[str] = set()
        """Another program has written these keys, so brokers must not delete them."""
        self.vanished: set[str] = set()
        """Keys whose objects were lost once, right after their upload."""
        self.clock = clock

    def fail(self, error: ObjectStoreError | None) -> None:
        """Make every request fail with `error` from now on. None makes requests succeed again."""
        fate = Fate() if error is None else Fate(effect_us=None, error=error)
        self.fate = lambda operation, key, random: fate


class _Upload:
    def __init__(self) -> None:
        self.is_cancelled = False

    def cancel(self) -> None:
        self.is_cancelled = True


class MemoryObjectStore:
    """Implements `ObjectStore` for one simulated process, on a `MemoryBucket`."""

    def __init__(
        self,
        reactor: Reactor,
        bucket: MemoryBucket | None = None,
        thread: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        """Open the bucket, or a new one. The content of uploads is read inside `thread()`, which
        stands for a real store's worker thread."""
        self._thread = thread
        self.bucket = MemoryBucket() if bucket is None else bucket
        self._reactor = reactor

    def put(self, key: str, content: Content, done: Done) -> _Upload:
        """Upload an object. Its content is read in the next iteration of the event loop; after
        that, the upload cannot be cancelled."""
        upload = _Upload()

        def send() -> None:
            try:
                if upload.is_cancelled:
                    raise ObjectStoreUnavailable("the upload was cancelled")
                starts = range(0, content.size or 1, PART_BYTES)
                with self._thread():
                    parts = [
                        read_part(content, at, min(PART_BYTES, content.size - at)) for at in starts
                    ]
                data = b"".join(parts)
            except ObjectStoreError as error:
                done(error)
            else:
                self._request("put", key, partial(self._write, key, data), done)

        self._reactor.call_at(self._reactor.now_us() + 1, send)
        return upload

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
        """Read up to `length` bytes of an object from `position`, and pass them to `done`."""
        end = position + length
        fate = self._request("get", key, lambda: self._read(key)[position:end], done)
        if on_progress is not None:
            for after_us in fate.progress_us:
                self._reactor.call_at(self._reactor.now_us() + after_us, on_progress)

    def copy(self, source: str, key: str, done: Done) -> None:
        """Copy the object `source` to `key`."""
        self._request("copy", key, lambda: self._write(key, self._read(source)), done)

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """List up to `MemoryBucket.page_objects` objects below `folder` whose keys sort after
        `after`."""
        self._request("list", folder, partial(self._page, folder, after), done)

    def folders(self, folder: str, done: OnFolders) -> None:
        """List the folders directly below `folder` that contain objects."""
        self._request("folders", folder, partial(self._folders, folder), done)

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Delete all of these objects at the same instant. Missing ones are ignored."""
        assert len(keys) <= PAGE_OBJECTS_MAX
        self._request("delete", keys[0] if keys else "", partial(self._remove, tuple(keys)), done)

    def _request[Result](
        self,
        operation: str,
        key: str,
        act: Callable[[], Result],
        done: Callable[[Result | ObjectStoreError], None],
    ) -> Fate:
        assert not key or is_key(key), key
        self.bucket.requests[operation] += 1
        fate = self.bucket.fate(operation, key, self._reactor.random)
        results: list[Result | ObjectStoreError] = []

        def take_effect() -> None:
            try:
                results.append(act())
            except ObjectStoreError as error:
                results.append(error)

        def answer() -> None:
            late = ObjectStoreUnavailable("the store did not respond in time")
            done(fate.error or (results[0] if results else late))

        if fate.effect_us is not None:
            clock = self.bucket.clock or self._reactor
            clock.call_at(clock.now_us() + fate.effect_us, take_effect)
        self._reactor.call_at(self._reactor.now_us() + fate.answer_us, answer)
        return fate

    def _read(self, key: str) -> bytes:
        if key not in self.bucket.objects:
            raise ObjectMissing(f"the object {key} does not exist")
        return self.bucket.objects[key]

    def _write(self, key: str, data: bytes) -> None:
        self.bucket.on_change(key, data)
        self.bucket.objects[key] = data
        self.bucket.modified_ms[key] = self._reactor.wall_ms()

    def _remove(self, keys: Sequence[str]) -> None:
        for key in keys:
            if key in self.bucket.objects:
                self.bucket.on_change(key, None)
                del self.bucket.objects[key]

    def _page(self, folder: str, after: str) -> ObjectListing:
        objects, times = self.bucket.objects, self.bucket.modified_ms
        keys = sorted([key for key in objects if key > after and key.startswith(f"{folder}/")])
        page = keys[: self.bucket.page_objects]
        found = [ObjectInfo(key, len(objects[key]), times.get(key, 0)) for key in page]
        return ObjectListing(tuple(found), len(keys) > len(page))

    def _folders(self, folder: str) -> tuple[str, ...]:
        start = f"{folder}/" if folder else ""
        below = [key[len(start) :] for key in self.bucket.objects if key.startswith(start)]
        return tuple(sorted({rest.partition("/")[0] for rest in below if "/" in rest}))
