"""Runs the blocking requests to object stores in dedicated threads, and delivers their results to
the event loop.

Each kind of request has its own thread pool, so that none can starve another, or the reads of
consumers. A request that exceeds its timeout fails at once. Its thread counts as busy until it
returns, so a hanging store ties up a bounded number of threads. The process does not wait for these
threads when it exits.
"""

import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue

import trio

from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.settings.tiering import READS_MAX, UPLOADS_MAX
from metadata.cluster.settings.tiering.url import ObjectStoreUrl
from partitions.object_stores.backend import ObjectStoreBackend
from partitions.object_stores.folder import Folder
from partitions.object_stores.seam import (
    PART_BYTES,
    REPEATED_READS_MAX,
    Content,
    Done,
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreUnavailable,
    ObjectUpload,
    OnBytes,
    OnFolders,
    OnListing,
    OnProgress,
    is_key,
    read_part,
)
from raftlog.seams import Reactor

Job = Callable[[], None]

WRITERS = UPLOADS_MAX
COPIERS, REMOVERS, OTHERS = 12, 4, 8
QUEUED_MAX = 20_000
"""At most this many requests wait in one thread pool. Further ones fail at once."""
COPY_TIMEOUTS = 20
"""A request to copy an object within the store gets this multiple of the normal timeout. The store
sends nothing until it has copied the whole object, which may be a large log segment."""


class _Pool:
    """A pool of threads with a queue of waiting jobs. Unless noted otherwise, its methods run on
    the event loop."""

    def __init__(self, name: str, threads_max: int) -> None:
        self.threads_max = threads_max
        self.waiting: dict[Job, None] = {}
        self._name = name
        self._token = trio.lowlevel.current_trio_token()
        self._jobs: SimpleQueue[Job] = SimpleQueue()
        self._threads = self._busy = 0

    def add(self, job: Job) -> None:
        self.waiting[job] = None
        self._start()

    def on_loop(self, callback: Job) -> None:
        """Schedule a callback on the event loop. Worker threads may call this."""
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(callback)

    def _start(self) -> None:
        while self.waiting and self._busy < self.threads_max:
            if self._busy == self._threads:
                try:
                    threading.Thread(target=self._run, name=self._name, daemon=True).start()
                except RuntimeError:
                    return  # the job waits for another thread, or for its time limit
                self._threads += 1
            job = next(iter(self.waiting))
            del self.waiting[job]
            self._busy += 1
            self._jobs.put(job)

    def _run(self) -> None:
        while True:
            self._jobs.get()()
            self.on_loop(self._ended)

    def _ended(self) -> None:
        self._busy -= 1
        self._start()


class _Request[Result]:
    """Tracks one request to an object store from its queue to its callback, and enforces its
    timeout."""

    def __init__(
        self,
        reactor: Reactor,
        pool: _Pool,
        limit_us: int,
        done: Callable[[Result | ObjectStoreError], None],
    ) -> None:
        self._reactor = reactor
        self._pool = pool
        self._limit_us = limit_us
        self._done: Callable[[Result | ObjectStoreError], None] | None = done
        self._job: Job = lambda: None
        self._is_cancelled = False
        self._due_us = reactor.now_us() + limit_us
        self._timer = reactor.call_at(self._due_us, self._expire)

    def start(self, work: Callable[[], Result]) -> None:
        if len(self._pool.waiting) >= QUEUED_MAX:
            self._end_soon(
                ObjectStoreUnavailable(
                    f"the object store is overloaded: {QUEUED_MAX} requests are already queued"
                )
            )
        else:
            self._job = partial(self._run, work)
            self._pool.add(self._job)

    def cancel(self) -> None:
        self._is_cancelled = True

    def parts(self, content: Content) -> Iterator[bytes]:
        """Yield the parts of an upload, extending the timeout with each. It runs in the worker
        thread."""
        for position in range(0, content.size or 1, PART_BYTES):
            self.renew()
            if 0 < content.size - PART_BYTES <= position:
                self._due_us += self._limit_us  # the store then joins the parts
            yield read_part(content, position, min(PART_BYTES, content.size - position))

    def renew(self) -> None:
        """Extend the timeout because the transfer has made progress, or raise if it was cancelled.
        It runs in the worker thread."""
        if self._is_cancelled:
            raise ObjectStoreUnavailable("the upload was cancelled")
        self._due_us = self._reactor.now_us() + self._limit_us

    def _run(self, work: Callable[[], Result]) -> None:
        result: Result | ObjectStoreError
        try:
            result = work()
        except ObjectStoreError as error:
            result = error
        except BaseException as error:  # also a panic of the library; its text may hold anything
            result = ObjectStoreUnavailable(f"the request has failed with {type(error).__name__}")
        self._pool.on_loop(partial(self._end_soon, result))

    def _end_soon(self, result: Result | ObjectStoreError) -> None:
        self._reactor.call_soon(partial(self._end, result))

    def _expire(self) -> None:
        if self._reactor.now_us() < self._due_us:
            self._timer = self._reactor.call_at(self._due_us, self._expire)
            return
        self._is_cancelled = True
        self._pool.waiting.pop(self._job, None)
        self._end(
            ObjectStoreUnavailable(f"the store did not respond within {self._limit_us / 1e6:g} s")
        )

    def _end(self, result: Result | ObjectStoreError) -> None:
        done, self._done = self._done, None
        self._job = lambda: None
        self._timer.cancel()
        if done is not None:
            done(result)


class ObjectStoreThreads:
    """Holds the thread pools in which a process runs its blocking requests to object stores, one
    pool for each kind of request. Create it on the event loop's thread. Worker threads start on
    demand."""

    def __init__(self, *, sync: bool = True) -> None:
        """Create the thread pools for requests to object stores. If `sync` is False, `file://`
        stores do not sync their files."""
        self.readers = _Pool("objects-read", READS_MAX)
        self.writers = _Pool("objects-write", WRITERS)
        self.small_writers = _Pool("objects-put", WRITERS)
        self.copiers = _Pool("objects-copy", COPIERS)
        self.removers = _Pool("objects-delete", REMOVERS)
        self.others = _Pool("objects", OTHERS)
        self._sync = sync

    def open(self, url: ObjectStoreUrl, live: LiveSettings, reactor: Reactor) -> ObjectStore:
        """Return the object store at `url`, with the endpoint, credentials and timeout of the
        broker's settings."""
        timeout_ms = live.integer("remote.log.storage.request.timeout.ms")
        connect = connector(url, live, sync=self._sync)
        readers = partial(live.integer, "remote.log.reader.threads")
        return ThreadedObjectStore(reactor, self, connect, timeout_ms * 1000, readers)


def connector(
    url: ObjectStoreUrl, live: LiveSettings, *, sync: bool = True
) -> Callable[[], ObjectStoreBackend]:
    """Return a function that creates the backend for `url`. That function blocks, and raises
    ObjectStoreError."""
    if url.scheme == "file":
        return partial(_folder, url.path, live.optional_text("log.dirs"), sync)
    given = {
        name: live.optional_text(f"remote.log.storage.{name}") or ""
        for name in ("endpoint", "region", "access.key", "secret.key", "truststore.location")
    }
    return partial(_cloud, url, given, live.integer("remote.log.storage.request.timeout.ms"))


def _folder(path: str, data: str | None, sync: bool) -> ObjectStoreBackend:
    if data and Path(os.path.realpath(path)).is_relative_to(os.path.realpath(data)):
        raise ObjectStoreDenied(f"the folder {path} is inside log.dirs, and would be lost with it")
    return Folder(path, sync=sync)


def _cloud(url: ObjectStoreUrl, given: dict[str, str], timeout_ms: int) -> ObjectStoreBackend:
    try:
        from partitions.object_stores.cloud import Cloud
    except ImportError as error:
        raise ObjectStoreDenied(
            f"{url.scheme}:// needs the extra `tiered` on every broker: pip install obstore"
        ) from error
    return Cloud(url, given, timeout_ms)


class ThreadedObjectStore:
    """Implements `ObjectStore` by calling a blocking backend in worker threads. The first request
    creates the backend, in its thread."""

    def __init__(
        self,
        reactor: Reactor,
        threads: ObjectStoreThreads,
        connect: Callable[[], ObjectStoreBackend],
        limit_us: int,
        readers: Callable[[], int],
    ) -> None:
        self._reactor = reactor
        self._threads = threads
        self._connect = connect
        self._limit_us = limit_us
        self._readers = readers
        self._connecting = threading.Lock()
        self._connected: ObjectStoreBackend | None = None

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        """Start uploading an object, and call `done` with the result. Objects of at most
        PART_BYTES have their own thread pool, so that they do not wait behind uploads of whole
        log segments."""
        threads = self._threads
        pool = threads.writers if content.size > PART_BYTES else threads.small_writers
        request = _Request[None](self._reactor, pool, self._limit_us, done)
        request.start(
            lambda: self._for(key).put(key, content.size, request.parts(content), request.renew)
        )
        return request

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
        """Start a read of a byte range. Reads for consumers have their own thread pool, which
        `background` reads do not use."""
        self._threads.readers.threads_max = min(self._readers(), READS_MAX) + REPEATED_READS_MAX
        pool = self._threads.others if background else self._threads.readers
        request = _Request[bytes](self._reactor, pool, self._limit_us, done)

        def goes_on() -> None:
            request.renew()
            if on_progress is not None:
                on_progress()

        request.start(lambda: self._for(key).get(key, position, length, goes_on))

    def copy(self, source: str, key: str, done: Done) -> None:
        """Start a copy within the store, with a timeout long enough for a whole segment."""
        limit_us = self._limit_us * COPY_TIMEOUTS
        request = _Request[None](self._reactor, self._threads.copiers, limit_us, done)
        request.start(lambda: self._for(source, key).copy(source, key))

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """Start listing one page of the objects below `folder`, after the key `after`."""
        self._other(lambda: self._for(folder).list(folder, after), done)

    def folders(self, folder: str, done: OnFolders) -> None:
        """Start listing the names of the folders directly in `folder`."""
        self._other(lambda: self._for(*filter(None, [folder])).folders(folder), done)

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Start deleting the objects with these keys."""
        kept = tuple(keys)
        request = _Request[None](self._reactor, self._threads.removers, self._limit_us, done)
        request.start(lambda: self._for(*kept).delete(kept))

    def _other[Result](
        self, work: Callable[[], Result], done: Callable[[Result | ObjectStoreError], None]
    ) -> None:
        _Request[Result](self._reactor, self._threads.others, self._limit_us, done).start(work)

    def _for(self, *keys: str) -> ObjectStoreBackend:
        """Return the blocking client of the object store, creating it on first use. It runs in a
        worker thread.

        Raises ObjectStoreDenied if one of `keys` is invalid, so that no request can reach objects
        outside the store's URL.
        """
        for key in keys:
            if not is_key(key):
                raise ObjectStoreDenied(f"{key[:80]!r} is not the key of an object")
        with self._connecting:
            if self._connected is None:
                self._connected = self._connect()
            return self._connected
