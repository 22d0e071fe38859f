"""Stores the users and the key-value store for recovery points, and the same content only once."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from partitions.copy.backup import layout
from partitions.copy.backup.encryption import Passphrase
from partitions.copy.backup.layout import BackupFile
from partitions.copy.backup.repository import Repository
from partitions.copy.model import CopiedUser, CopyRefused

USERS: Final = "users"
STORE: Final = "store"
"""The names in `RecoveryPoint.files`."""


class StoreBackup(NamedTuple):
    """The key-value store, for a recovery point."""

    data: bytes | None = None
    has_credentials: bool = False
    omitted: str | None = None
    """A sentence about what is missing."""
    has_failed: bool = False
    """The store could not be read, so the recovery point keeps the snapshot of the one before."""


ReadStore = Callable[[], Awaitable[StoreBackup]]


async def no_store() -> StoreBackup:
    """Stand in for a key-value store that is left out."""
    return StoreBackup()


class FileWriter:
    """Writes the files of one writer's cycles."""

    def __init__(self, repository: Repository, passphrase: Passphrase | None) -> None:
        self._repository = repository
        self._passphrase = passphrase
        self._last: dict[str, tuple[bytes, BackupFile]] = {}
        """By name, the digest of the last content, and its file."""

    async def write(
        self,
        number: int,
        users: list[CopiedUser],
        store: StoreBackup,
        before: Mapping[str, BackupFile],
    ) -> dict[str, BackupFile]:
        """Return the files of a cycle. Each is new, or one of `before`, those of its base."""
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
