"""Copies the data of a running store into memory, and from there into another running store.

This is how a backup gets into the store inside Kafka brokers, which, unlike an embedded store,
cannot be created from a snapshot file. The keys, leases, users and roles are written with ordinary
requests, so the keys get new revisions and versions. `skip_revisions` first puts those above all
that the saved store can have reached.

If the saved store needed a login, `enable_auth` comes before any key. The copy knows only the hash
of root's password, so it goes on as a user of its own, until `sign_off`.
"""

import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from operator import itemgetter
from typing import Final

from metadata.store import snapshots, values
from metadata.store.auth import changes
from metadata.store.auth.changes import ChangeAuth
from metadata.store.auth.table import Auth, StoreAccount
from metadata.store.errors import InvalidRequest, LeaseNotFound, PermissionDenied, Refused
from metadata.store.host.client import RemoteStore
from metadata.store.host.store import Store
from metadata.store.operations import Grant, Range
from metadata.store.state.machine import StoreMachine
from metadata.store.state.rows import MODIFIED
from metadata.store.values import KeyValue, key_values

TRANSACTION_KEYS: Final = 50
TRANSACTION_BYTES: Final = 256 * 1024
RESTORER: Final = "quorate-restore"
"""The temporary user, with the role root, that loads the keys of a protected store."""


async def snapshot_of(store: Store) -> bytes:
    """Return the content of a snapshot file of the store, which a majority has confirmed. Raises
    StoreError."""
    await store._read(Range(b"\0", count_only=True), 0)
    return b"".join([part async for part in snapshots.sealed(store._snapshot(False))])


async def without_users(saved: StoreMachine) -> bytes:
    """Remove the users and roles from `saved`, and return it as the content of a snapshot file."""

    async def parts() -> AsyncIterator[bytes]:
        for part in saved.snapshot():
            yield part

    saved.auth.restore([])
    return b"".join([part async for part in snapshots.sealed(parts())])


def is_empty(saved: StoreMachine) -> bool:
    """Return whether a saved store has nothing but its revision."""
    leases, rows = saved.keys.leases.captured(), saved.keys.rows(b"\0", b"")
    return not (saved.auth.users or saved.auth.roles or any(leases) or any(rows))


async def skip_revisions(
    store: RemoteStore, saved: StoreMachine, bump: int | None, differs: Callable[[str], None]
) -> None:
    """Let `store` continue at the revision of `snapshots.successor`, so that lock tokens keep
    rising. `differs` gets a sentence if it cannot. Raises StoreError."""
    revision = snapshots.next_revision(saved.keys.revision, time.time_ns() // 1_000_000, bump)
    try:
        await store.ask("skip", revision)
    except (InvalidRequest, PermissionDenied) as error:
        differs(
            f"the key-value store's lock tokens may be lower than before ({error}); reset the "
            "highest token that each fenced resource has seen"
        )


async def load(store: Store, saved: StoreMachine, differs: Callable[[str], None]) -> None:
    """Add the saved leases, keys, roles and users that `store` lacks. Raises StoreError.

    Nothing is overwritten: `differs` gets a sentence about whatever exists with other values. After
    an interruption, call this again to continue. Call `enable_auth` first.
    """
    present = {each.id for each in await store.leases()}
    for lease, ttl in saved.keys.leases.captured():
        if lease not in present:
            await store._write(Grant(lease, ttl))
    rows = sorted(saved.keys.rows(b"\0", b""), key=itemgetter(MODIFIED))
    others = 0
    for some in _transactions(key_values(rows)):
        if not await _added(store, some):
            others += sum([not await _is_there(store, each) for each in some])
    if others:
        differs(f"the key-value store keeps other values for {others} of the backup's keys")
    if saved.auth.users or saved.auth.roles:
        await _load_roles(store, saved.auth, differs)
        await _load_users(store, saved.auth, differs)


def _transactions(rows: Iterable[KeyValue]) -> Iterator[list[KeyValue]]:
    some, size = list[KeyValue](), 0
    for row in rows:
        size += 2 * len(row.key) + len(row.value)
        if some and (size > TRANSACTION_BYTES or len(some) == TRANSACTION_KEYS):
            yield some
            some, size = [], 2 * len(row.key) + len(row.value)
        some.append(row)
    if some:
        yield some


async def _added(store: Store, rows: list[KeyValue]) -> bool:
    """Add the keys in one transaction. Return False if one of them exists, or if the store refuses
    the transaction."""
    with suppress(Refused):
        absent = [values.created(row.key) == 0 for row in rows]
        puts = [values.put(row.key, row.value, row.lease) for row in rows]
        return (await store.txn(absent, puts)).succeeded
    return False


async def _is_there(store: Store, row: KeyValue) -> bool:
    """Add one key, unless it exists or its lease has expired meanwhile. Return False if the key
    exists with another value, or was created concurrently."""
    there = await store.get(row.key)
    if there is not None:
        return there.value == row.value
    with suppress(LeaseNotFound):
        put = values.put(row.key, row.value, row.lease)
        return (await store.txn([values.created(row.key) == 0], [put])).succeeded
    return True


async def _load_roles(store: Store, auth: Auth, differs: Callable[[str], None]) -> None:
    """Copy the saved roles. An existing role only gains permissions if all its current ones are in
    the saved role too."""
    roles = await store.roles()
    for role, grants in auth.roles.items():
        if role not in roles:
            await store._write(ChangeAuth(changes.ADD_ROLE, role=role))
        there = {(each.key, each.end): each.access for each in await store.permissions(role)}
        if role == changes.ROOT:  # It may always do everything, and is described like that.
            there = {}
        wanted = {(each.key, each.end): changes.ACCESSES[each.access] for each in grants}
        if not there.items() <= wanted.items():
            differs(f"the key-value store keeps its own role {role}")
            continue
        for key, end, access in grants:
            change = ChangeAuth(changes.GRANT_PERMISSION, role=role, key=key, end=end)
            await store._write(change._replace(access=access))


async def _load_users(store: Store, auth: Auth, differs: Callable[[str], None]) -> None:
    """Copy the saved users. A different user with the same name keeps its password, and gets no
    roles."""
    present = await _accounts(store)
    for user, account in auth.users.items():
        if user == RESTORER:  # The saved store was itself being restored.
            continue
        if user not in present:
            await store._write(ChangeAuth(changes.ADD_USER, user, password=account.password))
        elif not _is_copy(present[user], account):
            differs(f"the key-value store keeps its own user {user}")
            continue
        for role in account.roles:
            await store.grant_role(user, role)


async def enable_auth(
    store: Store, saved: StoreMachine, password: str, differs: Callable[[str], None]
) -> None:
    """Enable authentication if the saved store had it, and the user root is absent or the saved
    one. The caller can then log in as RESTORER, with `password`. Raises StoreError."""
    if not saved.auth.enabled or await store.auth_enabled():
        return
    if not await will_need_login(store, saved):
        differs("the key-value store's authentication stays disabled")
        return
    await sign_off(store)  # An interrupted copy may have used another password.
    await store.add_user(RESTORER, password)
    await store.grant_role(RESTORER, changes.ROOT)
    if changes.ROOT not in await store.users():
        root = saved.auth.users[changes.ROOT]
        await store._write(ChangeAuth(changes.ADD_USER, changes.ROOT, password=root.password))
    await store.grant_role(changes.ROOT, changes.ROOT)
    await store.enable_auth()


async def sign_off(store: Store) -> None:
    """Remove the user RESTORER, if it exists. Raises StoreError."""
    if RESTORER in await store.users():
        await store.remove_user(RESTORER)


async def will_need_login(store: Store, saved: StoreMachine) -> bool:
    """Return whether `store` will have authentication enabled after `enable_auth`. Raises
    StoreError."""
    if await store.auth_enabled():
        return True
    if not saved.auth.enabled:
        return False
    root = (await _accounts(store)).get(changes.ROOT)
    return root is None or _is_copy(root, saved.auth.users[changes.ROOT])


async def _accounts(store: Store) -> Mapping[str, StoreAccount]:
    """Read the store's users from a snapshot, because no other request returns password hashes."""
    return snapshots.read(await snapshot_of(store)).auth.users if await store.users() else {}


def _is_copy(present: StoreAccount, saved: StoreAccount) -> bool:
    """Return whether a user that exists in the target store was copied from the `saved` user: it
    has the same password hash, and no further roles.

    Equal hashes prove a copy, because each hash has a random salt. Two users without a password
    count as the same, because both stand for whoever has a certificate with that name.
    """
    return present.password == saved.password and {*present.roles} <= {*saved.roles}
