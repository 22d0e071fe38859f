"""Reads and writes *owner tokens*: small objects by which a cluster proves that it, and not a copy
of it, owns its folder in the object store.

Each token is an object of its own, and the one with the highest name counts. So no write has to be
conditional, and one that arrives late does no harm.
"""

import re
from collections import deque
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.records import OwnerTokenSet
from partitions.broker.storage.remote.folders import OWNER_FOLDER, cluster_prefix
from partitions.object_stores.seam import BytesContent, ObjectListing, ObjectStore, page_of
from raftlog.tasks import Call

REMOVALS_MAX: Final = 2
"""The most tokens that are deleted for each new one: more than one, so that a backlog shrinks."""
_NAME: Final = re.compile(r"([0-9]{10})-([0-9]{18})-([0-9a-f]{32})")
_TOKEN_TEXT: Final = (
    b"Only the cluster that knows the highest name in this folder changes objects.\n"
)


class OwnerToken(NamedTuple):
    """A token by which a cluster proves that it owns its folder in the object store. Tokens sort as
    the names of their objects do, and the highest counts."""

    generation: int
    number: int
    value: bytes

    @classmethod
    def of(cls, record: OwnerTokenSet) -> OwnerToken:
        """Build an `OwnerToken` from `record`, the form in which the cluster's metadata stores
        it."""
        return cls(record.generation, record.number, record.token)


class Stored(NamedTuple):
    """The newest token that a listing has found, if any."""

    newest: OwnerToken | None = None
    modified_ms: int = 0
    """When it was written, by the object store's clock."""


def owner_folder(cluster_id: str) -> str:
    """Return the folder of the object store that has a cluster's owner tokens."""
    return f"{cluster_prefix(cluster_id)}/{OWNER_FOLDER}"


async def newest_token(store: ObjectStore, folder: str, expected: OwnerToken | None) -> Stored:
    """Find the highest owner token in `folder`. Raises ObjectStoreError.

    Old tokens pile up while deletions fail, and a bucket with versioning has to skip the deleted
    ones. So the listing begins just below `expected`, the highest token that the caller knows.
    """
    if expected is not None:
        after = _key(folder, OwnerToken(expected.generation, max(0, expected.number - 1), b""))
        if (found := await _newest_after(store, folder, after)).newest is not None:
            return found
    return await _newest_after(store, folder, "")


async def _newest_after(store: ObjectStore, folder: str, after: str) -> Stored:
    found, more = Stored(), True
    while more:
        page = await Call[ObjectListing](partial(store.list, folder, after))
        for each in page.objects:
            if (token := _parse(folder, each.key)) is not None:
                found = Stored(token, each.modified_ms)
            after = each.key
        more = page.more
    return found


async def store_token(store: ObjectStore, folder: str, token: OwnerToken) -> None:
    """Write an owner token's object to `folder`. Raises ObjectStoreError."""
    await Call[None](partial(store.put, _key(folder, token), BytesContent(_TOKEN_TEXT)))


class OutdatedTokens:
    """Deletes old owner tokens, oldest first, with a few requests for each renewal.

    Usually one token is due, and the metadata has its name. The folder is only listed to find a
    backlog, as after a change of the controller, and only beyond the last deleted token.
    """

    def __init__(self, store: ObjectStore, folder: str) -> None:
        self._store = store
        self._folder = folder
        self._due: deque[OwnerToken] = deque()
        """The next tokens to delete: at most one page of a listing."""
        self._removed: OwnerToken | None = None

    async def remove_some(self, kept: OwnerTokenSet) -> None:
        """Delete up to REMOVALS_MAX tokens that are older than `kept`. Raises ObjectStoreError.

        The first refusal ends the call: a retention policy that protects one token also protects
        all later ones.
        """
        if not self._due:
            self._due.extend(await self._next_below(kept))
        for _ in range(min(REMOVALS_MAX, len(self._due))):
            await Call[None](partial(self._store.delete, [_key(self._folder, self._due[0])]))
            self._removed = self._due.popleft()

    async def _next_below(self, kept: OwnerTokenSet) -> list[OwnerToken]:
        last, folder = self._removed, self._folder
        if last and kept.previous and last[:2] == (kept.generation, kept.number - 2):
            return [OwnerToken(kept.generation, kept.number - 1, kept.previous)]
        keys, _ = await page_of(self._store, folder, "" if last is None else _key(folder, last))
        tokens = [_parse(folder, key) for key in keys]
        return [each for each in tokens if each is not None and each < OwnerToken.of(kept)]


def _key(folder: str, token: OwnerToken) -> str:
    return f"{folder}/{token.generation:010d}-{token.number:018d}-{token.value.hex()}"


def _parse(folder: str, key: str) -> OwnerToken | None:
    name = _NAME.fullmatch(key.removeprefix(f"{folder}/"))
    return None if name is None else OwnerToken(int(name[1]), int(name[2]), bytes.fromhex(name[3]))


def is_known(token: OwnerToken, own: OwnerTokenSet | None, url: str | None) -> bool:
    """Return whether an owner token from the object store is this cluster's own. `own` is the
    cluster's metadata record of its last two tokens, and `url` the store's present URL.

    Both of those tokens count, because the newer may not be stored yet. If the store has moved to
    another URL since, an older token counts too: it was copied there with the other objects.
    """
    if own is None:
        return False
    if token.value in (own.token, own.previous):
        return True
    return own.url != url and token.generation == own.generation and token.number < own.number
