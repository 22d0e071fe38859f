"""Receives a leader's snapshot for a log that is too far behind."""

from collections.abc import Callable
from functools import partial

from partitions.broker.storage.compaction.part import CompactedPart
from partitions.broker.storage.compaction.receiving import FileReceiver
from partitions.broker.storage.remote.segments import RemoteIndexPage
from partitions.broker.storage.snapshot_manifest import (
    MANIFEST_BYTES_MAX,
    SnapshotManifest,
    decode_manifest_frame,
    encode_manifest,
    manifest_bytes,
    with_pages,
)
from partitions.broker.storage.syncing import SyncState
from raftlog.errors import CorruptLog, PeerFault
from raftlog.types import Buffer, SnapshotMeta

_NAME = "snapshot received"


class SnapshotReceiver:
    """Receives a leader's snapshot of a partition, and then replaces the local log with it. The
    snapshot is a manifest (the contents of `log.snapshot`), followed by any compacted files.

    Invalid data raises PeerFault. The producers, which may be many, are only validated by the
    install job: it raises CorruptLog for invalid ones, and leaves the old log in place.
    """

    def __init__(
        self,
        sync: SyncState,
        part: CompactedPart,
        meta: SnapshotMeta,
        installed: Callable[[SnapshotManifest], None],
    ) -> None:
        self._sync = sync
        self._part = part
        self._meta = meta
        self._installed = installed
        self._generation = part.new_generation()
        self._received = 0
        self._data = bytearray()
        """The part that is still arriving: first the manifest, then each page of remote
        segments."""
        self._lengths: tuple[int, ...] = ()
        self._pages: list[RemoteIndexPage] = []
        self._manifest: SnapshotManifest | None = None
        """The received manifest without its producers and transactions, which are decoded later."""
        self._frame = b""
        """The encoded manifest, kept until its producers and transactions are decoded."""
        self._files: FileReceiver
        self._paths: set[str] = set()
        self._own: SnapshotManifest | None = None
        """The manifest of the log that replaces the local one; None before `install_job`."""

    def write(self, cursor: int, data: bytes) -> int:
        """Receive the snapshot's bytes `data`, which begin at its byte position `cursor`. Return
        the position that is expected next.

        Bytes may be repeated. A gap raises PeerFault, and so does a manifest (the snapshot's
        metadata) larger than MANIFEST_BYTES_MAX.
        """
        have = self._received
        if cursor > have:
            raise PeerFault(f"snapshot bytes {have}..{cursor} are missing")
        fresh = memoryview(data)[have - cursor :]
        self._received += len(fresh)
        if self._manifest is None:
            fresh = self._add_to_manifest(fresh)
        if fresh:
            self._begin_files()
            fresh = self._add_to_pages(fresh)
        if fresh:
            self._files.write(fresh)
        return self._received

    def _add_to_manifest(self, data: memoryview) -> memoryview:
        """Buffer the bytes of `data` that belong to the snapshot's manifest (its metadata, which
        comes first), and return the rest."""
        if len(self._data) + len(data) > MANIFEST_BYTES_MAX:
            raise PeerFault(
                "the manifest of a received partition snapshot is too large: it may have at most "
                f"{MANIFEST_BYTES_MAX} bytes"
            )
        begin = len(self._data)
        self._data += data
        size = manifest_bytes(self._data) or len(self._data)
        del self._data[size:]
        return data[max(0, size - begin) :]

    def _add_to_pages(self, data: memoryview) -> memoryview:
        """Take the bytes of `data` that belong to the snapshot's list of segments in the object
        store, and return the rest."""
        while data and len(self._pages) < len(self._lengths):
            missing = self._lengths[len(self._pages)] - len(self._data)
            self._data += data[:missing]
            if len(data) >= missing:
                try:
                    self._pages.append(RemoteIndexPage(bytes(self._data)))
                except ValueError as error:
                    raise PeerFault(f"snapshot received: {error}") from None
                self._data.clear()
            data = data[missing:]
        return data

    def _begin_files(self) -> SnapshotManifest:
        if self._manifest is not None:
            return self._manifest
        self._frame = bytes(self._data)
        try:
            received, self._lengths = decode_manifest_frame(self._frame, _NAME, with_states=False)
        except CorruptLog as error:
            raise PeerFault(str(error)) from None
        if received.meta != self._meta:
            raise PeerFault(
                f"the received partition snapshot describes itself as {received.meta}, but "
                f"{self._meta} was expected"
            )
        self._manifest = received
        self._data.clear()
        write = partial(_write_file, self._sync, self._paths)
        self._files = FileReceiver(write, self._generation, received.segments, received.epochs)
        return received

    def install_job(self) -> Callable[[], None]:
        """Return a job that replaces the log on disk atomically: a crash leaves the old log or the
        new one. The old log can be read until `install`, and must not be written."""
        received = self._begin_files()
        if len(self._pages) < len(self._lengths):
            raise PeerFault("the snapshot ends inside its list of remote segments")
        try:
            received = with_pages(received, self._pages)
        except ValueError as error:
            raise PeerFault(f"snapshot received: {error}") from None
        position = self._meta.position
        self._own = received._replace(
            birth=(position.index, position.term), segments=self._files.finish()
        )
        return self._sync.install_job(lambda: encode_manifest(self._with_states()))

    def _with_states(self) -> SnapshotManifest:
        """Return the manifest (the contents of `log.snapshot`) of the log that replaces the local
        one. The first call, which the installation makes on a storage thread, decodes its producers
        and transactions."""
        assert self._own is not None
        if self._frame:
            received, _ = decode_manifest_frame(self._frame, _NAME)
            self._own, self._frame = self._own._replace(states=received.states), b""
        return self._own

    def install(self) -> None:
        """Switch in memory to the log that the received snapshot describes. If `install_job` has
        not replaced the log on disk yet, do that first, which blocks."""
        if self._own is None:
            self.install_job()()
        self._installed(self._with_states())

    def discard(self) -> None:
        """Have the received files deleted later, unless an install job may have made them part of
        the log. This does no I/O, because the directory may be inaccessible."""
        if self._own is None:
            self._part.add_garbage(sorted(self._paths))


def _write_file(sync: SyncState, written: set[str], name: str, data: Buffer, position: int) -> None:
    path = f"{sync.path}/{name}"
    written.add(path)
    sync.write(path, [data], position)
