"""Reads and writes *owner tokens*: small objects by which a cluster proves that it, and not a copy
of it, owns its folder in the object store.

Each token is an object of its own, and the one with the highest name counts. So no write has to be
conditional, and one that arrives late does no harm.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.records import OwnerTokenSet
from partitions.object_stores.seam import BytesContent, ObjectListing, ObjectStore, page_of
from partitions.storage.remote.folders import OWNER_FOLDER, cluster_prefix
from raftlog.tasks import Call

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
    """The newest owner token that a listing of the object store has found; None if there is
    none."""

    newest: OwnerToken | None = None
    modified_ms: int = 0
    """This is when the newest token was written, by the object store's clock."""


def owner_folder(cluster_id: str) -> str:
    """Return the folder of the object store that has a cluster's owner tokens."""
    return f"{cluster_prefix(cluster_id)}/{OWNER_FOLDER}"


async def newest_token(store: ObjectStore, folder: str, own: OwnerTokenSet | None) -> Stored:
    """Find the highest owner token in `folder`. Raises ObjectStoreError.

    Old tokens pile up while deletions fail, so the listing begins just below the cluster's `own`.
    """
    if own is not None:
        after = _key(folder, OwnerToken(own.generation, max(0, own.number - 1), b""))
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


async def remove_tokens_below(store: ObjectStore, folder: str, kept: OwnerToken) -> None:
    """Delete the owner tokens in `folder` that are older than `kept`. One call only handles the
    first page of the folder's listing. Raises ObjectStoreError."""
    keys, _ = await page_of(store, folder, "")
    if older := [key for key in keys if (_parse(folder, key) or kept) < kept]:
        await Call[None](partial(store.delete, older))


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
