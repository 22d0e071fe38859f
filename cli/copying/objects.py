"""Opens the object store of a backup, with the same backends as tiered storage."""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import trio

from metadata.cluster.settings.tiering.url import (
    InputNames,
    ObjectStoreUrl,
    parse_url,
    plain_endpoint,
)
from partitions.clients.copy.backup import layout
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from partitions.object_stores.backend import ObjectStoreBackend
from partitions.object_stores.folder import Folder
from partitions.object_stores.seam import (
    PART_BYTES,
    ObjectListing,
    ObjectStoreError,
    ObjectStoreUnavailable,
)

REQUEST_MS: Final = 30_000
SILENCE_S: Final = 300.0
"""A request to the object store fails after this many seconds without progress. That also covers a
hanging mounted folder."""
BACKUP_INPUTS: Final = InputNames(
    endpoint="--endpoint",
    region="--region or AWS_REGION",
    trust_store="SSL_CERT_FILE, or for S3 AWS_CA_BUNDLE",
    credentials="the environment",
    s3_keys="AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    gcs_key="the file GOOGLE_APPLICATION_CREDENTIALS",
    azure_account="AZURE_STORAGE_ACCOUNT_NAME",
    no_key="AWS_ACCESS_KEY_ID, GOOGLE_APPLICATION_CREDENTIALS or AZURE_STORAGE_ACCOUNT_KEY is not "
    "set (profiles are not read)",
    machine="machine",
)
"""The command-line options and environment variables that error messages about the object store
tell a user of `quorate backup` to check. In a broker, the same messages name broker settings
instead."""


class BackupLocation(NamedTuple):
    """The location of a backup, as the user typed it. The credentials come from the environment."""

    url: str
    endpoint: str = ""
    region: str = ""

    def parsed(self) -> ObjectStoreUrl:
        """Parse the URL; a text without a scheme is the path of a folder. Raises Invalid."""
        if not self.url.strip():
            raise Invalid("the backup's URL is empty")
        if "://" not in self.url:
            return ObjectStoreUrl("file", "", str(Path(self.url).absolute()))
        try:
            return parse_url(self.url, BACKUP_INPUTS)
        except ValueError as error:
            raise Invalid(f"the backup's URL is wrong: {error}") from None


def open_objects(location: BackupLocation, *, creates: bool = False) -> ThreadedObjects:
    """Open the object store, without sending a request.

    With `creates`, a missing folder is made if its parent exists, and what an earlier release has
    left readable there is closed to other users. Raises Invalid and PreconditionFailed.
    """
    url = location.parsed()
    try:
        if url.scheme != "file":
            return ThreadedObjects(_cloud(url, location))
        if creates:
            if not os.path.lexists(parent := Path(url.path).parent):
                reason = f"cannot create {url.path}: its parent folder {parent} must exist"
                raise PreconditionFailed(reason, "create it, or mount it")
            with suppress(OSError):  # the backend says what is wrong
                Path(url.path).mkdir(mode=0o700)
            for name in (layout.RECORDS, layout.FILES, layout.POINTS, layout.CYCLES):
                with suppress(OSError):  # It may be absent, or on a file system without modes.
                    Path(url.path, name).chmod(0o700)
        elif not os.path.lexists(url.path):
            raise PreconditionFailed(f"no backup at {url.path}: the folder does not exist")
        return ThreadedObjects(Folder(url.path, is_private=True))
    except ObjectStoreError as error:
        raise PreconditionFailed(str(error)) from error


def _cloud(url: ObjectStoreUrl, location: BackupLocation) -> ObjectStoreBackend:
    try:
        from partitions.object_stores.cloud import Cloud
    except ImportError as error:
        text = f"{url.scheme}:// needs the extra `tiered`"
        raise PreconditionFailed(text, "pip install obstore") from error
    try:
        endpoint = plain_endpoint(location.endpoint) or ""
    except ValueError:
        raise Invalid("--endpoint is not an address like https://HOST:PORT") from None
    given = dict.fromkeys(("access.key", "secret.key", "truststore.location"), "")
    given |= {"endpoint": endpoint, "region": location.region}
    return Cloud(url, given, REQUEST_MS, BACKUP_INPUTS)


class ThreadedObjects:
    """Implements `Objects` by calling a blocking backend in worker threads."""

    def __init__(self, backend: ObjectStoreBackend) -> None:
        self._backend = backend

    async def put(self, key: str, data: bytes) -> None:
        """Write an object, and return when it is durable."""

        def parts(goes_on: Callable[[], None]) -> Iterator[bytes]:
            for at in range(0, len(data) or 1, PART_BYTES):
                goes_on()
                yield data[at : at + PART_BYTES]

        await _in_thread(lambda goes_on: self._backend.put(key, len(data), parts(goes_on), goes_on))

    async def get(self, key: str, length: int) -> bytes:
        """Read at most `length` bytes from the beginning of an object."""
        return await _in_thread(lambda goes_on: self._backend.get(key, 0, length, goes_on))

    async def list(self, folder: str, after: str) -> ObjectListing:
        """List one page of the objects below a folder whose keys are greater than `after`."""
        return await _in_thread(lambda _: self._backend.list(folder, after))

    async def folders(self, folder: str) -> tuple[str, ...]:
        """List the names of the folders directly in a folder, in order."""
        return await _in_thread(lambda _: self._backend.folders(folder))

    async def is_versioned(self, key: str) -> bool | None:
        """Return whether deleting the object would leave a noncurrent version; None if unknown."""
        try:
            return await _in_thread(lambda _: self._backend.is_versioned(key))
        except ObjectStoreError:
            return None

    async def delete(self, keys: Sequence[str]) -> None:
        """Remove objects. It is no error if some are missing."""
        await _in_thread(lambda _: self._backend.delete(keys))


async def _in_thread[T](call: Callable[[Callable[[], None]], T]) -> T:
    """Run `call` in a thread, and fail after SILENCE_S without progress.

    `call` gets a function with which it reports progress.
    """
    token, renewed_s = trio.lowlevel.current_trio_token(), time.monotonic()

    def renew() -> None:
        scope.deadline = trio.current_time() + SILENCE_S

    def goes_on() -> None:
        nonlocal renewed_s
        if time.monotonic() > renewed_s + SILENCE_S / 100:
            renewed_s = time.monotonic()
            token.run_sync_soon(renew)

    with trio.move_on_after(SILENCE_S) as scope:
        return await trio.to_thread.run_sync(call, goes_on, abandon_on_cancel=True)
    raise ObjectStoreUnavailable(f"the object store did not respond within {SILENCE_S:g} s")
