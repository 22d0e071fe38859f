"""Stores the SCRAM users and the key-value store's snapshot as files of a backup, reusing unchanged
ones."""

from collections.abc import Awaitable, Callable, Mapping
from hashlib import sha256
from typing import Final, NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.layout import BackupFile
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.model import ClusterDescription, CopiedUser, CopyRefused

USERS: Final = "users"
STORE: Final = "store"
"""USERS names a backup's file of SCRAM credentials, and STORE its snapshot of the key-value store.
Both are keys in `RecoveryPoint.files`."""
STORE_USERS_LEFT_OUT: Final = (
    "the users of the key-value store are left out: there is no passphrase"
)
"""In the points of earlier releases, only this message shows that the store may have been
protected. So it must not change."""


class StoreBackup(NamedTuple):
    """The result of taking a snapshot of the key-value store for a recovery point."""

    data: bytes | None = None
    has_credentials: bool = False
    omitted: str | None = None
    """A message that explains why the snapshot is left out, or None."""
    has_failed: bool = False
    """The key-value store could not be read, so the recovery point keeps the previous point's
    snapshot."""
    is_protected: bool = False
    """The key-value store has authentication enabled."""
    is_left_out: bool = False
    """It was not asked whether the cluster has a key-value store."""
    is_unauthorized: bool = False
    """The user has asked for the store, but may not find out whether there is one."""

    def noted_in(self, description: ClusterDescription) -> ClusterDescription:
        """Return the description with the message about what this snapshot leaves out."""
        if not self.omitted:
            return description
        description = replace(description, omitted=[*description.omitted, self.omitted])
        if self.has_failed:
            description = replace(description, denied=[*description.denied, self.omitted])
        if self.is_unauthorized:
            unauthorized = [*description.unauthorized, self.omitted]
            description = replace(description, unauthorized=unauthorized)
        return description


ReadStore = Callable[[], Awaitable[StoreBackup]]


class RestoredStore(Protocol):
    """The key-value store of the cluster that a restore writes to. `data` is the saved snapshot,
    and `differs` gets a sentence for each thing that is not restored as it was."""

    async def is_needed_for(self, data: bytes) -> bool:
        """Return False if the snapshot is empty, and the cluster serves no store."""

    async def check(self, data: bytes) -> None:
        """Raise an error unless the store can be reached and written to."""

    async def check_protection(self, data: bytes, *, needs_login: bool) -> None:
        """Raise an error if the keys needed a login, and would not after the restore. `needs_login`
        says so for a snapshot without its users."""

    async def load(self, data: bytes, differs: Callable[[str], None]) -> None:
        """Enable authentication if the saved store had it, and only then add its keys, leases,
        users and roles. A repeated call continues the last one."""

    async def finish(self, data: bytes, differs: Callable[[str], None]) -> None:
        """End the restore's access to the store. After that, only this call may be repeated."""


async def no_store() -> StoreBackup:
    """Return an empty result instead of a snapshot. A backup that leaves out the brokers' key-value
    store uses this as its function for taking snapshots."""
    return StoreBackup()


class FileWriter:
    """Writes the users and the key-value store's snapshot in each backup cycle, if they have
    changed."""

    def __init__(self, repository: Repository, passphrase: Passphrase | None) -> None:
        self._repository = repository
        self._passphrase = passphrase
        self._last: dict[str, tuple[bytes, BackupFile]] = {}
        """Maps a file's name to the SHA-256 of the plaintext that was last written, and to the
        stored object."""

    async def write(
        self,
        number: int,
        users: list[CopiedUser],
        store: StoreBackup,
        before: Mapping[str, BackupFile],
    ) -> dict[str, BackupFile]:
        """Store the SCRAM users and the key-value store's snapshot for backup cycle `number`, and
        return references to the stored objects, by name.

        `before` has the references of the previous recovery point. An object whose content is
        unchanged is reused instead of written again.
        """
        files = {}
        wanted = {
            STORE: (store.data, store.has_credentials),
            USERS: (msgspec.json.encode(users) if users else None, True),
        }
        for name, (data, is_secret) in wanted.items():
            old = before.get(name)
            digest = b"" if data is None else sha256(data).digest()
            is_kept = self._last.get(name) == (digest, old) or (name == STORE and store.has_failed)
            if old and is_kept and await self._repository.exists(old.key):
                files[name] = old
            elif data is not None:
                files[name] = await self._put(number, name, data, is_secret=is_secret)
            if name in files and data is not None:
                if name == STORE:
                    files[name] = replace(files[name], is_protected=store.is_protected)
                self._last[name] = digest, files[name]
        return files

    async def _put(self, number: int, name: str, data: bytes, *, is_secret: bool) -> BackupFile:
        if is_secret:
            if self._passphrase is None:
                raise CopyRefused("credentials are only stored with a passphrase")
            data = self._passphrase.encrypt(data)
        file = BackupFile(layout.file_key(number, name, data), len(data), is_secret)
        await self._repository.put(file.key, data)
        return file
