"""Read-only views of the key-value store: keys, their history, leases and locks.

The store's users are separate from Kafka's. Each browser session enters its own credentials and
shared secret for the store, and the console has none. Keys are arbitrary bytes, so the function
`spelled` escapes them for pages and URLs.
"""

import re
from collections.abc import Awaitable, Callable, Hashable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import trio
from starlette.responses import Response

from cli.servers.console.records import decoding
from cli.servers.console.records.chunks import RecordField
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.views.records import attachment
from cli.servers.console.visit import Visit
from metadata.input.text import printable
from metadata.store import errors
from metadata.store.locks import holder_count, is_key_of
from metadata.store.operations import prefix_end
from metadata.store.tls import Tls
from metadata.store.values import KeyValue
from partitions.clients.kafka import Address, Client, ClientError, configs
from partitions.clients.tools.admin.broker_metrics import ANYWHERE
from partitions.clients.tools.admin_port import address_of
from partitions.protocol.errors import ErrorCode
from raftlog.errors import Misconfigured
from raftlog.system.files import secret_file

if TYPE_CHECKING:
    from metadata import Store


LISTENER: Final = "store.listener"
PROTOCOLS: Final = "listener.security.protocol.map"
TIMEOUT_S: Final = 5.0
WATCH_S: Final = 1.0
"""The page of a missing key searches the history at most this long for its deletion."""
LOOK_S: Final = 0.01
KEYS: Final = 50
VERSIONS: Final = 20
LOCK_KEYS: Final = 20_000
"""One request searches at most this many keys for locks."""
SORTED_MAX: Final = 20_000
"""The store lists keys only in key order. For another order, up to this many are sorted here."""
_ESCAPE: Final = re.compile(rb"\\(\\|x[0-9a-fA-F]{2})")

routes = ConsoleRoutes()


@dataclass(frozen=True)
class Login:
    """The credentials that a browser session has entered for the key-value store."""

    user: str = ""
    password: str = field(default="", repr=False)
    secret: str = field(default="", repr=False)


class Ports(NamedTuple):
    """The addresses at which the running brokers serve the key-value store."""

    addresses: list[str]
    has_tls: bool


class NoAccess(Exception):
    """The store is turned off, needs other credentials, or denies the permission."""

    def __init__(self, state: str, reason: str = "") -> None:
        super().__init__(reason)
        self.state = state


def spelled(key: bytes) -> str:
    r"""Escape a key as text. A backslash becomes `\\`, and an unprintable byte looks like
    `\xff`."""
    return "".join(
        each
        if each.isprintable()
        else "".join(f"\\x{byte:02x}" for byte in each.encode(errors="surrogateescape"))
        for each in key.decode(errors="surrogateescape").replace("\\", "\\\\")
    )


def unspelled(text: str) -> bytes:
    """Convert a key's escaped text, as it appears in pages and URLs, back into bytes. A backslash
    that starts no escape sequence is kept."""
    return _ESCAPE.sub(
        lambda found: b"\\" if found[1] == b"\\" else bytes([int(found[1][1:], 16)]),
        text.encode(errors="surrogateescape"),
    )


# --- connecting


async def _ports(client: Client) -> Ports:
    kind, brokers = configs.ConfigOwnerType.BROKER, await client.brokers()
    asked = {
        node: configs.describe(client, kind, [str(node)], [LISTENER, PROTOCOLS], address)
        for node, address in brokers.items()
    }
    addresses, has_tls, failures = [], False, []
    for node, answer in (await client.gather(asked)).items():
        if isinstance(answer, ClientError):
            failures.append(answer)
            continue
        values = {name: each.value or "" for name, each in answer[str(node)].items()}
        if (port := address_of(values.get(LISTENER))) is not None:
            host = brokers[node].host if port.host in ANYWHERE else port.host
            addresses.append(str(Address(host, port.port)))
            has_tls |= "STORE:SSL" in values.get(PROTOCOLS, "").upper().replace(" ", "").split(",")
    if failures and not addresses:
        if failures[0].code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise ViewRefused(
                "You may not read the brokers' settings, which locate the store.", 403
            )
        raise failures[0]
    return Ports(addresses, has_tls)


def _tls(visit: Visit, stack: ExitStack) -> Tls:
    """Return TLS settings for the store, derived from those that the console uses for brokers.

    Users who log in do not get the console's client certificate, since the store would grant them
    the permissions of its name.
    """
    settings = dict(visit.target.renewed().client_settings)

    def file(pem: str) -> str:
        return pem and stack.enter_context(secret_file(pem.encode()))

    trusted = file(settings.get("ssl.ca.pem", "")) or settings.get("ssl.ca.location", "")
    own = settings.get("ssl.certificate.pem")
    if not own or settings.get("security.protocol", "").upper() != "SSL":
        return Tls(trusted_ca_file=trusted)
    return Tls(
        cert_file=file(settings.get("ssl.key.pem", "") + own),
        key_password=settings.get("ssl.key.password", ""),
        trusted_ca_file=trusted,
    )


async def _with_store[T](visit: Visit, login: Login, work: Callable[[Store], Awaitable[T]]) -> T:
    """Connect to the store with `login` and run `work`. Raises NoAccess or ViewRefused."""
    from metadata.store.host.client import connect

    ports = await visit.shared(("store",), partial(_ports, visit.client))
    if not ports.addresses:
        raise NoAccess("off")
    try:
        with ExitStack() as stack:
            async with connect(
                *ports.addresses,
                timeout=TIMEOUT_S,
                tls=_tls(visit, stack) if ports.has_tls else None,
                **vars(login),
            ) as store:
                with trio.CancelScope() as scope:
                    store.on_unreachable = scope.cancel
                    return await work(store)
                problem, is_secret_wrong = store.problem, store.is_secret_wrong
    except (errors.LoginRequired, errors.LoginFailed) as error:
        raise NoAccess("login", str(error)) from None
    except errors.PermissionDenied as error:
        raise NoAccess("denied", str(error)) from None
    except errors.StoreError as error:
        status = 400 if isinstance(error, errors.Refused) else 503
        raise ViewRefused(f"The store: {error}.", status) from None
    except Misconfigured as error:
        raise ViewRefused(f"The store: {error}.", 400) from None
    if is_secret_wrong:
        raise NoAccess(
            "login", "the store needs its secret" + (", not this one" if login.secret else "")
        )
    raise ViewRefused(f"No member of the store responds: {problem}.", 503)


async def _page(visit: Visit, key: Hashable, work: Callable[[Store], Awaitable[Data]]) -> Data:
    """Run `work` against the key-value store, or reuse its cached result, and return the data for a
    page.

    The result's `access` is "ok" on success. Otherwise it is "off" if the brokers do not serve the
    store, "login" if credentials are needed, or "denied" if the user lacks a permission.
    """
    login = visit.state.get("store", Login())
    about = {"access": "ok", "reason": "", "store_user": login.user, "has_login": login != Login()}

    async def read() -> Data:
        try:
            return await _with_store(visit, login, work)
        except NoAccess as error:
            return {"access": error.state, "reason": str(error)}

    return {**about, **await visit.shared(("store", login, key), read)}


@routes.action("/store/login", changes=False)
async def log_in(visit: Visit) -> Done:
    """Verify credentials against the store, and keep them until the browser session ends."""
    users, password, reason = forms.pasted_names(visit, "user"), visit.text("password"), ""
    if bool(users[0]) != bool(password):
        raise ViewRefused("Give both a user and a password, or neither.", 400)
    for user in users:
        login = Login(user, password, visit.text("secret"))
        try:
            await _with_store(visit, login, lambda store: store.members())
        except NoAccess as error:
            reason = str(error) or "the store is off"
        else:
            visit.state["store"] = login
            return Done("You are logged in to the store.", forms.next_page(visit, "/store"))
    raise ViewRefused(f"Not logged in: {reason}.", 403)


@routes.action("/store/logout", changes=False)
async def log_out(visit: Visit) -> Done:
    """Remove the store's credentials from the browser session."""
    visit.state.pop("store", None)
    return Done("You are logged out of the store.", url("/store"))


# --- keys


def _row(found: KeyValue, view: str, most: int) -> Data:
    return {
        "key": spelled(found.key),
        "value": decoding.plain(RecordField(found.value, len(found.value)), view, most)._asdict(),
        "created": found.created,
        "modified": found.modified,
        "version": found.version,
        "lease": str(found.lease) if found.lease else None,  # JavaScript would round it
    }


async def _keys(
    store: Store, prefix: bytes, start: bytes, most: int, values: bool
) -> list[KeyValue]:
    """Return the keys with a prefix from `start` on: up to `most`, plus one if there are more."""
    return await store.range(
        start=max(prefix, start), end=prefix_end(prefix), limit=most + 1, keys_only=not values
    )


async def _all_keys(store: Store, prefix: bytes) -> list[KeyValue]:
    """Return all keys with a prefix, without values. Raises ViewRefused if too many to sort."""
    found = await _keys(store, prefix, b"", SORTED_MAX, values=False)
    if len(found) > SORTED_MAX:
        raise ViewRefused(
            f"More than {SORTED_MAX:,} keys cannot be sorted. Give a longer prefix.", 400
        )
    return found


@routes.page("/store", "store.html")
async def keys(visit: Visit) -> Data:
    """List the keys that have the query's `prefix`.

    In key order, the result's `next` is the parameter `from` of the next page. In any other order,
    pages are numbered.
    """
    prefix, start = unspelled(visit.text("prefix")), unspelled(visit.text("from"))
    order, number = visit.text("sort"), visit.number("page", 1, 1)

    async def read(store: Store) -> Data:
        about = {
            "status": (await store.status())._asdict(),
            "count": await store.count(prefix=prefix),
        }
        if order in ("", "key"):
            found = await _keys(store, prefix, start, KEYS, values=True)
            return about | {
                "entries": [_row(each, "text", 200) for each in found[:KEYS]],
                "next": spelled(found[KEYS].key) if len(found) > KEYS else None,
            }
        found = await _all_keys(store, prefix)
        found = found[::-1] if order == "-key" else found
        page = visit.paged(found, KEYS, keys={"lease": lambda each: each.lease or None})
        current = [await store.get(each.key) for each in page.rows]
        rows = [_row(each, "text", 200) for each in current if each is not None]
        return about | {"entries": rows, "next": None, "page": forms.with_rows(page, [])}

    return await _page(visit, ("keys", prefix, start, order, number), read)


@routes.page("/store/keys/{key}", "store_key.html")
async def history(visit: Visit, key: str) -> Data:
    """List a key's versions, newest first, starting at the query's `revision` or the current one.

    The list goes back to the key's creation, or as far as the store keeps history. The result's
    `older` is the revision for the next page.
    """
    revision = visit.number("revision", 0, 0, forms.OFFSET_MAX)
    view = forms.choice(visit, "view", decoding.VIEWS)

    async def read(store: Store) -> Data:
        rows: list[Data] = []
        at, end = revision, None
        while end is None and len(rows) < VERSIONS:
            try:
                found = await store.get(unspelled(key), revision=at)
            except errors.Compacted:
                end = "compacted"
                break
            except errors.FutureRevision as error:
                return {"versions": [], "end": "future", "older": None, "newest": error.revision}
            if found is not None:
                row = _row(found, view, 8192 if rows else decoding.SHOWN_BYTES)
                rows.append({**row, "revision": at})  # one at which it can be read
                at = found.modified - 1
            end = "missing" if found is None else "created" if found.version == 1 else None
        deleted = await _deletion(store, unspelled(key), at) if end == "missing" else None
        return {"versions": rows, "end": end, "older": None if end else at, "deleted": deleted}

    return {"key": key, **await _page(visit, ("history", key, revision, view), read)}


async def _deletion(store: Store, key: bytes, revision: int) -> int | None:
    """Return the revision of a key's last deletion up to `revision`, where 0 is now.

    Only a watch reports deletions. It has no event for reaching the present, so its revision is
    checked every LOOK_S.
    """
    status, found = await store.status(), None
    end = revision or status.revision
    with trio.move_on_after(WATCH_S), suppress(errors.Compacted):
        async with store.watch(key, after=status.compacted) as events:
            while events.revision < end:
                with trio.move_on_after(LOOK_S):
                    event = await anext(events)
                    if event.value is None and event.revision <= end:
                        found = event.revision
    return found


@routes.raw("/store/keys/{key}/value")
async def value(visit: Visit, key: str) -> Response:
    """Download the exact bytes of a key's value, now or at the query's `revision`."""
    revision = visit.number("revision", 0, 0, forms.OFFSET_MAX)
    login = visit.state.get("store", Login())
    try:
        found = await _with_store(visit, login, lambda x: x.get(unspelled(key), revision=revision))
    except NoAccess as error:
        raise ViewRefused(f"No access: {str(error) or 'the store is off'}.", 403) from None
    if found is None:
        raise ViewRefused(f"There is no key {printable(key)}.", 404)
    return Response(found.value, headers=attachment(key))


# --- leases and locks


@routes.page("/store/leases", "store_leases.html")
async def leases(visit: Visit) -> Data:
    """List the store's leases."""

    async def read(store: Store) -> Data:
        return {"leases": await store.leases()}

    data = await _page(visit, "leases", read)
    page = visit.paged(forms.searched(visit, data.get("leases", []), lambda x: f"{x.id} {x.id:x}"))
    rows = [
        {"lease": str(each.id), "ttl": each.ttl, "left_s": each.left_s, "key_count": each.keys}
        for each in page.rows
    ]
    return {**data, "leases": forms.with_rows(page, rows)}


@routes.page("/store/locks", "store_locks.html")
async def locks(visit: Visit) -> Data:
    """List the distributed locks and leader elections in the key-value store, which are recognized
    by the form of their keys.

    Each contender has one key, and the contender with the oldest key holds the lock.
    """
    prefix, start = unspelled(visit.text("prefix")), unspelled(visit.text("from"))
    order, number = visit.text("sort"), visit.number("page", 1, 1)

    async def read(store: Store) -> Data:
        if order:
            queues = _queues(await _all_keys(store, prefix))
            page = visit.paged([_standing(name, own) for name, own in queues.items()], KEYS)
            names = [unspelled(each["name"]) for each in page.rows]
            more: Data = {"next": None, "page": forms.with_rows(page, [])}
        else:
            found = await _keys(store, prefix, start, LOCK_KEYS, values=False)
            queues = _queues(found[:LOCK_KEYS])
            names = list(queues)[:KEYS]
            later = [own[0] for own in queues.values()][KEYS:] + found[LOCK_KEYS:]
            more = {"next": spelled(later[0].key) if later else None}
        rows = [await _lock(store, name) for name in names]
        return {"locks": list(filter(None, rows)), **more}

    return await _page(visit, ("locks", prefix, start, order, number), read)


def _queues(found: list[KeyValue]) -> dict[bytes, list[KeyValue]]:
    """Group the keys that belong to locks by the lock's name, and ignore all other keys."""
    queues: dict[bytes, list[KeyValue]] = {}
    for each in found:
        name = each.key.rpartition(b"/")[0]
        if each.lease and is_key_of(each.key, name, each.lease):
            queues.setdefault(name, []).append(each)
    return queues


def _standing(name: bytes, queue: list[KeyValue]) -> Data:
    """Return the sortable columns of a distributed lock: its name, its holder's lease and fencing
    token, and the number of waiters.

    `queue` has the key of each contender for the lock.
    """
    queue = sorted(queue, key=lambda each: each.created)
    holder = queue[0]
    return {
        "name": spelled(name),
        "lease": holder.lease,
        "token": holder.created,
        "waiting": _waiting(queue),
    }


def _waiting(queue: list[KeyValue]) -> int:
    return len(queue) - holder_count([each.key for each in queue])


async def _lock(store: Store, name: bytes) -> Data | None:
    """Return a lock's holder and number of waiters, or None if it was released meanwhile.

    The lock's keys are read again, because a page of keys may have only some of them.
    """
    own = await store.range(prefix=name + b"/", limit=LOCK_KEYS, keys_only=True)
    queue = sorted((x for x in own if is_key_of(x.key, name, x.lease)), key=lambda x: x.created)
    holder = await store.get(queue[0].key) if queue else None
    if holder is None:
        return None
    return {"name": spelled(name), "holder": _row(holder, "text", 200), "waiting": _waiting(queue)}
