"""Finds the recovery points with the last copy of users, ACLs or other state that later backups
have left out, although the cluster may still have it."""

from collections.abc import Iterable
from typing import Final

from metadata.store import snapshots
from partitions.clients.copy.backup import history
from partitions.clients.copy.backup.files import STORE, STORE_USERS_LEFT_OUT, USERS
from partitions.clients.copy.backup.layout import BackupFile, RecoveryPoint
from partitions.clients.copy.backup.packed import batched
from partitions.clients.copy.backup.repository import AT_ONCE, Repository
from partitions.clients.copy.model import NOT_READ, BackupDamaged, CopySubject

_THE_STORE: Final = "the key-value store"
UNUSED_STORE_BYTES_MAX: Final = 1 << 20
"""A larger snapshot is not read to find out whether its store ever had a key."""


async def last_copies(repository: Repository, newest_first: Iterable[str]) -> dict[str, str]:
    """Map each thing that the newest point leaves out to the key of the last point that has it.

    A thing is absent from the result if the last backup that could read it has found it deleted.
    So is a key-value store that never had a key.
    """
    keys, found = iter(newest_first), dict[str, str]()
    newest = await history.point_or_damage(repository, next(keys))
    if isinstance(newest, BackupDamaged):
        return found
    wanted = {name for name, is_there in _contents(newest).items() if is_there is None}

    files: dict[str, BackupFile] = {}

    def visit(key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, RecoveryPoint):
            for name, is_there in _contents(point).items():
                if name in wanted and is_there is not None:
                    wanted.remove(name)
                    if is_there:
                        found[name] = key
                        if name == _THE_STORE:
                            files.update(point.files)

    for some in batched(keys, AT_ONCE):
        if not wanted:
            break
        await history.each_point(repository, some, visit)
    if STORE in files and await _never_had_a_key(repository, files[STORE]):
        del found[_THE_STORE]
    return found


async def _never_had_a_key(repository: Repository, file: BackupFile) -> bool:
    """Return whether a store's snapshot is known to hold nothing. One whose keys were deleted still
    holds the revision, which keeps lock tokens rising, and an encrypted one has users."""
    if file.is_encrypted or file.size > UNUSED_STORE_BYTES_MAX:
        return False
    try:
        return snapshots.read(await repository.get(file.key, file.size)).keys.revision == 1
    except BackupDamaged, ValueError:
        return False


def _contents(point: RecoveryPoint) -> dict[str, bool | None]:
    """Say of each thing whether the point has it. None means that it was left out."""
    description, store = point.description, point.files.get(STORE)
    omitted = description.omitted
    lacks_store_users = point.lacks_store or STORE_USERS_LEFT_OUT in omitted
    found = {
        "the users": (USERS in point.files, CopySubject.USER in description.unseen),
        "the ACLs": (description.acls, NOT_READ[CopySubject.ACL] in omitted),
        "the quotas": (description.quotas, NOT_READ[CopySubject.QUOTA] in omitted),
        "the cluster's settings": (description.settings, NOT_READ[CopySubject.SETTING] in omitted),
        _THE_STORE: (store, point.lacks_store),
        "the key-value store's users": (store and store.is_encrypted, lacks_store_users),
    }
    return {
        name: True if content else None if is_left_out else False
        for name, (content, is_left_out) in found.items()
    }
