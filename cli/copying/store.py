"""Saves the brokers' key-value store to a backup, and restores it. The store has its own port,
which the brokers' settings name."""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from math import inf
from typing import Any, Final

import trio

from metadata.store import snapshots
from metadata.store.errors import (
    LoginFailed,
    LoginRequired,
    PermissionDenied,
    StoreError,
    Unavailable,
)
from metadata.store.host import copying
from metadata.store.host.client import RemoteStore, connect
from metadata.store.state.machine import StoreMachine
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.files import STORE_USERS_LEFT_OUT, StoreBackup
from partitions.clients.copy.backup.writer import cluster_id_of
from partitions.clients.kafka import Address, Client, ClientError, configs
from partitions.clients.tools.errors import Failed, Invalid
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import split
from raftlog.errors import Misconfigured

LISTENER: Final = "store.listener"
UNCHANGED_S: Final = 300.0
"""A snapshot of the key-value store is reused for this long while the revision is unchanged. Then a
new one is taken, because users and leases change without a new revision."""
_NO_USERS: Final = "the backup had no passphrase, so it lacks the store's users"
_MAY_NOT_ASK: Final = (
    "this user may not ask whether there is a key-value store: it needs DESCRIBE_CONFIGS on the "
    "cluster"
)
_NOT_ADMITTED: Final = (LoginRequired, LoginFailed, PermissionDenied)
_SOURCE_ADVICE: Final = (
    "give its address with --store, which also uses QUORATE_META_SECRET, QUORATE_META_CACERT and "
    "QUORATE_META_USER, or leave it out with --no-store"
)
_ADVICE: Final = (
    "--store gives its address, QUORATE_META_SECRET its secret, QUORATE_META_CACERT and "
    "QUORATE_META_USER its TLS and credentials, and --no-store leaves it out"
)


@dataclass(frozen=True, kw_only=True)
class StoreAccess:
    """The address and credentials with which a backup or restore reaches the key-value store."""

    addresses: tuple[Address, ...] = ()
    """The key-value store's addresses. If there are none, they are read from the brokers'
    settings."""
    credentials: Mapping[str, Any] = field(default_factory=dict)
    """The keyword arguments for `metadata.connect`, such as TLS options and the user."""
    is_left_out: bool = False
    bump_revision: int | None = None
    """For a restore: how far above the saved revision the store continues."""


class BrokersStore:
    """Reaches the key-value store in the cluster that a Kafka client is connected to, and takes its
    snapshots."""

    def __init__(
        self,
        client: Client,
        access: StoreAccess,
        *,
        with_users: bool = False,
        is_asked_for: bool = True,
    ) -> None:
        """Reach the store through `client` and `access`. Only with `with_users` may a snapshot
        include the store's users and their credentials. A backup of named topics takes the store
        along, but it is not `is_asked_for`."""
        self._is_asked_for = is_asked_for
        self._client = client
        self._access = access
        self._with_users = with_users
        self._last: tuple[int, float, StoreBackup] = (-1, -inf, StoreBackup())
        """Caches the last snapshot as (revision, time taken, snapshot)."""

    async def addresses(self) -> list[Address]:
        """Return the key-value store's addresses, which are empty if the brokers serve no store."""
        if self._access.addresses:
            return list(self._access.addresses)
        kind, brokers = configs.ConfigOwnerType.BROKER, await self._client.brokers()
        asked = await self._client.gather(
            {
                node: configs.describe(self._client, kind, [str(node)], [LISTENER], address)
                for node, address in brokers.items()
            }
        )
        found, failed = [], [each for each in asked.values() if isinstance(each, ClientError)]
        for node, described in asked.items():
            entry = None if isinstance(described, ClientError) else described[str(node)]
            if entry and LISTENER in entry and (text := entry[LISTENER].value):
                host, port = split(text, to_bind=True)
                found.append(Address(host if _is_remote(host) else brokers[node].host, port))
        if failed and len(failed) == len(asked):
            raise failed[0]
        return found

    async def using[T](self, work: Callable[[RemoteStore], Awaitable[T]], **login: str) -> T | None:
        """Connect to the key-value store and return the result of `work`, or None if the cluster
        has no store. A `login` replaces the configured one. Raises StoreError and ClientError."""
        if not (addresses := await self.addresses()):
            return None
        cluster_id, timeout_s = (await self._client.metadata([])).cluster_id, self._client.timeout_s
        try:
            async with connect(
                *map(str, addresses), timeout=timeout_s, **{**self._access.credentials, **login}
            ) as store:
                with trio.CancelScope() as scope:
                    store.on_unreachable = scope.cancel
                    await store.status()
                    store.on_unreachable = lambda: None
                    if not self._access.addresses and store.cluster_id != cluster_id:
                        raise Unavailable(
                            f"the key-value store at {addresses[0]} is not this cluster's, but "
                            "belongs to another one"
                        )
                    return await work(store)
                raise Unavailable(store.problem)
        except Misconfigured as error:
            raise Invalid(str(error)) from error

    async def snapshot(self) -> StoreBackup:
        """Take a snapshot of the key-value store for a recovery point. A failure is reported in the
        result, and does not stop the backup."""
        if self._access.is_left_out:
            return StoreBackup(is_left_out=True)
        try:
            return await self.using(self._snapshot) or StoreBackup()
        except ClientError as error:
            if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                return StoreBackup(
                    omitted=_MAY_NOT_ASK, is_left_out=True, is_unauthorized=self._is_asked_for
                )
            return StoreBackup(
                omitted=f"the key-value store was not found: {error}", has_failed=True
            )
        except StoreError as error:
            text = f"the key-value store cannot be read: {error}; {_ADVICE}"
            return StoreBackup(omitted=text, has_failed=True)

    async def _snapshot(self, store: RemoteStore) -> StoreBackup:
        await store.count(prefix=b"\0")  # the member is up to date after a read
        revision, now_s = (await store.status()).revision, self._client.network.now_s()
        is_same = revision == self._last[0] and now_s < self._last[1] + UNCHANGED_S
        if is_same and await store.auth_enabled() == self._last[2].is_protected:
            return self._last[2]
        data = await copying.snapshot_of(store)
        try:
            saved = snapshots.read(data)
        except ValueError as error:
            raise Unavailable(f"the store's snapshot could not be read back: {error}") from error
        if await store.users() or await store.roles():
            found = StoreBackup(data, has_credentials=True, is_protected=saved.auth.enabled)
            if not self._with_users:
                data, text = await copying.without_users(saved), STORE_USERS_LEFT_OUT
                found = found._replace(data=data, has_credentials=False, omitted=text)
        else:
            found = StoreBackup(data)  # Even without keys, its locks may have given out tokens.
        self._last = revision, now_s, found
        return found

    async def left_behind(self) -> list[str]:
        """Return a message if the store has keys, which no mirror copies, or may have some."""
        try:
            count = await self.using(lambda store: store.count())
        except (ClientError, StoreError, Invalid) as error:
            denied = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            if isinstance(error, ClientError) and error.code is denied:
                return [f"in the source, {_MAY_NOT_ASK}; --no-store leaves it out"]
            return [f"the source's key-value store may have keys: {error}; {_SOURCE_ADVICE}"]
        if not count:
            return []
        return [
            f"the source's key-value store has {count:,} key(s), which are not mirrored: copy them "
            "with `quorate backup create URL --exclude '*' -b SOURCE` and `quorate backup restore "
            "URL`, or give --no-store"
        ]


class StoreRestore:
    """Loads a snapshot into the brokers' key-value store, as the restore's `RestoredStore`. Methods
    raise Failed."""

    def __init__(self, client: Client, access: StoreAccess, passphrase: Passphrase | None) -> None:
        self._client = client
        self._store = BrokersStore(client, access)
        self._bump_revision = access.bump_revision
        self._passphrase = passphrase
        self._password = ""

    async def is_needed_for(self, data: bytes) -> bool:
        """Return False if the snapshot `data` is empty, and the cluster serves no store."""
        return not copying.is_empty(read_snapshot(data)) or bool(await self._store.addresses())

    async def check(self, data: bytes) -> None:
        """Check that the cluster has a reachable store into which a snapshot can be loaded."""
        with _explained():
            await self._run(read_snapshot(data), lambda store: store.leases())

    async def check_protection(self, data: bytes, *, needs_login: bool) -> None:
        """Raise Failed if the keys of the snapshot `data` needed a login, and would not after the
        restore. `needs_login` says so for a snapshot without its users."""
        saved = read_snapshot(data)
        if not (needs_login or saved.auth.enabled):
            return
        with _explained():
            if await self._run(saved, lambda store: copying.will_need_login(store, saved)):
                return
        why = "this store has another user root" if saved.auth.enabled else _NO_USERS
        raise Failed(
            f"the backup's keys needed a login, and would be open to everybody: {why}",
            "first enable authentication in this store, and give its root in QUORATE_META_USER; "
            "or add --no-store, or --allow-unprotected",
        )

    async def load(self, data: bytes, differs: Callable[[str], None]) -> None:
        """Protect the store like the snapshot `data`, and then add the snapshot's contents."""
        saved = read_snapshot(data)

        async def work(store: RemoteStore) -> bool:
            await copying.enable_auth(store, saved, self._password, differs)
            await copying.skip_revisions(store, saved, self._bump_revision, differs)
            await copying.load(store, saved, differs)
            return True

        with _explained():
            await self._run(saved, work)

    async def finish(self, data: bytes, differs: Callable[[str], None]) -> None:
        """Remove the user that has loaded the keys of a protected store."""
        saved = read_snapshot(data)

        async def work(store: RemoteStore) -> bool:
            # An attempt of 0.13.0 enabled authentication only at this step.
            await copying.enable_auth(store, saved, self._password, differs)
            await copying.sign_off(store)
            return True

        # If not even that user is admitted, an earlier request has removed it.
        if saved.auth.enabled:
            with _explained(), suppress(*_NOT_ADMITTED):
                await self._run(saved, work)

    async def _run[T](self, saved: StoreMachine, work: Callable[[RemoteStore], Awaitable[T]]) -> T:
        login = await self._login() if saved.auth.enabled else {}
        if (result := await self._store.using(work, **login)) is None:
            raise Failed(
                "the backup has a key-value store, and these brokers serve none",
                f"set {LISTENER}, or use --no-store",
            )
        return result

    async def _login(self) -> dict[str, str]:
        """Return the login for restoring a protected store. It is empty if the store needs one
        already, and admits the configured one as root. Raises StoreError."""
        if not self._password:
            assert self._passphrase is not None, "a snapshot with users is encrypted"
            # A repeated command derives the same password, and so can go on after an interruption.
            self._password = self._passphrase.password_for(await cluster_id_of(self._client))
        own = {"user": copying.RESTORER, "password": self._password}
        try:
            return {} if await self._store.using(RemoteStore.auth_enabled) else own
        except _NOT_ADMITTED:
            with suppress(LoginFailed):
                await self._store.using(RemoteStore.auth_enabled, **own)
                return own
            raise


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        raise Failed(f"the key-value store cannot be written: {error}", _ADVICE) from error


def read_snapshot(data: bytes) -> StoreMachine:
    """Parse a backup's snapshot of the key-value store. Raises Failed if it is invalid."""
    try:
        return snapshots.read(data)
    except ValueError as error:
        raise Failed(f"the backup's key-value store cannot be read: {error}") from error


def _is_remote(host: str) -> bool:
    """Return whether a listener's host names the same machine from everywhere, unlike a loopback or
    wildcard address."""
    with suppress(ValueError):
        return not (ip_address(host).is_unspecified or ip_address(host).is_loopback)
    return host not in ("", "localhost")
