"""Gives the broker access to the object store at the cluster's current URL, and verifies that it is
the right one."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.settings.tiering import URL
from metadata.cluster.settings.tiering.url import ObjectStoreUrl, parse_url
from partitions.broker.storage.remote.folders import marker_key
from partitions.object_stores.seam import (
    Content,
    DeferredUpload,
    Done,
    ObjectListing,
    ObjectMissing,
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectUpload,
    OnBytes,
    OnFolders,
    OnListing,
    OnProgress,
)
from raftlog.seams import Reactor

MARKER_US: Final = 60_000_000
"""The broker confirms that a bucket is the cluster's by finding a marker object in it. It trusts
that result for this long, unless another object turns out to be missing."""
OpenObjectStore = Callable[[ObjectStoreUrl, LiveSettings, Reactor], ObjectStore]
"""A function of this type opens a client for an object store; the process or simulation that runs
the broker provides it. Opening neither blocks nor fails; only requests do. Their callbacks run on
the event loop."""


class _Counted:
    """Wraps an `ObjectStore`, and counts its requests by kind."""

    def __init__(self, store: ObjectStore, requests: Counter[str]) -> None:
        self._store = store
        self._requests = requests

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        self._requests["put"] += 1
        return self._store.put(key, content, done)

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
        self._requests["get"] += 1
        self._store.get(key, position, length, done, background=background, on_progress=on_progress)

    def copy(self, source: str, key: str, done: Done) -> None:
        self._requests["copy"] += 1
        self._store.copy(source, key, done)

    def list(self, folder: str, after: str, done: OnListing) -> None:
        self._requests["list"] += 1
        self._store.list(folder, after, done)

    def folders(self, folder: str, done: OnFolders) -> None:
        self._requests["list"] += 1
        self._store.folders(folder, done)

    def delete(self, keys: Sequence[str], done: Done) -> None:
        self._requests["delete"] += 1
        self._store.delete(keys, done)


class ClusterObjectStore:
    """The `ObjectStore` of tiered storage, which follows changes of the cluster's URL.

    It writes only where it sees the cluster's marker object. Otherwise a broker whose share is not
    mounted, or whose endpoint is wrong, would upload to a place that the others cannot read, and
    all replicas would then delete their copies. For the same reason, a missing object or an empty
    listing is only reported if the marker is seen afterwards.
    """

    def __init__(
        self,
        reactor: Reactor,
        live: LiveSettings,
        cluster_id: str,
        open_object_store: OpenObjectStore,
    ) -> None:
        self.requests = Counter(dict.fromkeys(("copy", "delete", "get", "list", "put"), 0))
        """The requests since the broker started, by kind."""
        self._reactor = reactor
        self._live = live
        self._open_store = open_object_store
        self._marker = marker_key(cluster_id)
        self._url = ""
        self._store: ObjectStore | None = None
        self._marked: ObjectStore | None = None
        self._marked_us = 0

    @property
    def url(self) -> str | None:
        """The URL of the cluster's object store, or None if none is configured."""
        return self._live.optional_text(URL)

    def at(self, url: str) -> ObjectStore:
        """Return a client for the object store at `url`, without verifying that this store is the
        cluster's. Raises ValueError for an invalid URL."""
        if url == self._url and self._store is not None:
            return self._store
        store = _Counted(self._open_store(parse_url(url), self._live, self._reactor), self.requests)
        if url == self.url:
            self._url, self._store = url, store
        return store

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        """Upload an object, after verifying that the object store is this cluster's (it has the
        cluster's marker object)."""
        upload = DeferredUpload(key, content, done)
        self._when_marked(upload.begin, done)
        return upload

    def copy(self, source: str, key: str, done: Done) -> None:
        """Copy an object within the object store, after verifying that the store is this cluster's
        (it has the cluster's marker object)."""
        self._when_marked(lambda store: store.copy(source, key, self._sure(done)), done)

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Delete objects, after verifying that the object store is this cluster's (it has the
        cluster's marker object)."""
        self._when_marked(lambda store: store.delete(keys, done), done)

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
        """Read a range of an object. It is reported as missing only after verifying that the object
        store is this cluster's (it has the cluster's marker object)."""
        if (store := self._present(done)) is not None:
            store.get(
                key,
                position,
                length,
                self._sure(done),
                background=background,
                on_progress=on_progress,
            )

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """List a page of a folder's objects. An empty listing is reported only if the cluster's
        marker object is there, since it may otherwise be of the wrong place."""
        self._when_marked(lambda store: store.list(folder, after, self._sure(done)), done)

    def folders(self, folder: str, done: OnFolders) -> None:
        """List the folders inside `folder`, without verifying that the object store is this
        cluster's."""
        if (store := self._present(done)) is not None:
            store.folders(folder, done)

    def _sure[T](
        self, done: Callable[[T | ObjectStoreError], None]
    ) -> Callable[[T | ObjectStoreError], None]:
        def answered(result: T | ObjectStoreError) -> None:
            if isinstance(result, ObjectMissing) or result == ObjectListing((), False):
                self._when_marked(lambda store: done(result), done, anew=True)
            else:
                done(result)

        return answered

    def _present(self, failed: Callable[[ObjectStoreError], None]) -> ObjectStore | None:
        url = self.url
        if url is None:
            error = ObjectStoreDenied(f"the cluster has no object store: {URL} is not set")
            self._reactor.call_soon(partial(failed, error))
            return None
        return self.at(url)

    def _when_marked(
        self,
        then: Callable[[ObjectStore], None],
        failed: Callable[[ObjectStoreError], None],
        *,
        anew: bool = False,
    ) -> None:
        store, url = self._present(failed), self._url
        if store is None:
            return

        def found(result: bytes | ObjectStoreError) -> None:
            if isinstance(result, ObjectMissing):
                self._marked = None
                failed(_unmarked(url, self._marker))
            elif isinstance(result, ObjectStoreError):
                failed(result)
            else:
                self._marked = None if url.startswith("file:") else store  # it can be unmounted
                self._marked_us = self._reactor.now_us()
                then(store)

        if (
            store is self._marked
            and not anew
            and self._reactor.now_us() < self._marked_us + MARKER_US
        ):
            then(store)
        else:
            store.get(self._marker, 0, 1, found, background=True)


def _unmarked(url: str, marker: str) -> ObjectStoreDenied:
    return ObjectStoreDenied(
        f"this broker does not see {url}/{marker}, so it may not have the cluster's store: check "
        f"its mount or its endpoint. If the object was deleted, set {URL} again to the same value"
    )
