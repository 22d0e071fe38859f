"""Wraps the object store, so that writes and deletions fail unless this cluster owns its folder
there. That keeps a cluster that runs on copied disks from changing the original's objects."""

from collections.abc import Callable, Sequence

from partitions.broker.tiering.ownership import Ownership
from partitions.object_stores.seam import (
    Content,
    DeferredUpload,
    Done,
    ObjectStore,
    ObjectStoreError,
    ObjectUpload,
    OnBytes,
    OnFolders,
    OnListing,
    OnProgress,
)


class OwnedStore:
    """An `ObjectStore` whose writes and removals fail in a cluster that does not own it."""

    def __init__(self, store: ObjectStore, ownership: Ownership) -> None:
        self._store = store
        self._ownership = ownership

    def put(self, key: str, content: Content, done: Done) -> ObjectUpload:
        """Upload an object, once it is confirmed that this cluster owns the store's folder."""
        upload = DeferredUpload(key, content, done)
        self._if_owned(lambda: upload.begin(self._store), done)
        return upload

    def copy(self, source: str, key: str, done: Done) -> None:
        """Copy an object, once it is confirmed that this cluster owns the store's folder."""
        self._if_owned(lambda: self._store.copy(source, key, done), done)

    def delete(self, keys: Sequence[str], done: Done) -> None:
        """Delete objects, once it is confirmed that this cluster owns the store's folder."""
        self._if_owned(lambda: self._store.delete(keys, done), done)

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
        """Read a byte range of an object. Reads are allowed even if another cluster owns the
        objects."""
        self._store.get(key, position, length, done, background=background, on_progress=on_progress)

    def list(self, folder: str, after: str, done: OnListing) -> None:
        """List one page of a folder's objects. That is allowed even if another cluster owns
        them."""
        self._store.list(folder, after, done)

    def folders(self, folder: str, done: OnFolders) -> None:
        """List the subfolders of a folder. That is allowed even if another cluster owns it."""
        self._store.folders(folder, done)

    def _if_owned(self, begin: Callable[[], None], failed: Done) -> None:
        def confirmed(error: ObjectStoreError | None) -> None:
            if error is None:
                begin()
            else:
                failed(error)

        self._ownership.confirm(confirmed)
