"""The key-value store's API for programs without an event loop, such as scripts and Flask
applications.

    from quorate.store import blocking

    store = blocking.open("data", "127.0.0.1:7001", ["127.0.0.1:7002", "127.0.0.1:7003"])
    store.put("greeting", "hello")
    with store.lock("cron") as held:
        held.check()  # This raises LeaseLost once another process may hold the lock.

Methods, types and errors are those of `quorate.store.Store`, which runs on trio in a separate
thread. Any thread may call them.
"""

import os
import threading
from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from types import TracebackType
from typing import Final, Unpack

from metadata.store.arguments import wait_s, wrong_type
from metadata.store.host import client, namespaces, on_failure
from metadata.store.host import store as on_trio
from metadata.store.host.blocking_held import Held
from metadata.store.host.blocking_methods import (
    held_block,
    in_calling_thread,
    in_store_thread,
    leaving,
    paged,
)
from metadata.store.host.blocks import block
from metadata.store.host.event_reader import EventReader
from metadata.store.host.leaders import ElectedLeaders
from metadata.store.host.options import ConnectOptions, OpenOptions, ViewOptions, WatchOptions
from metadata.store.host.threads import HeldBlock, Opener, StoreThread
from metadata.store.host.views import View
from metadata.store.values import Event, Key

__all__ = ["Events", "Held", "Namespace", "Store", "connect", "open"]

CANCEL_CHECK_S: Final = 0.1


def open(  # as `metadata.open`
    directory: str | os.PathLike[str],
    address: str,
    peers: Sequence[str] = (),
    *,
    cancel: threading.Event | None = None,
    **options: Unpack[OpenOptions],
) -> Store:
    """Run a member of a store until the returned `Store` is closed. See `quorate.store.open`.

    The first start waits for the other members. If another thread sets `cancel`, that wait raises
    Closed.
    """
    if cancel is not None and not hasattr(cancel, "is_set"):
        raise wrong_type("cancel", "a threading.Event", cancel)
    if callable(callback := options.get("on_failure")):
        options["on_failure"] = on_failure.without_loop(callback)
    from metadata.store.host import opening  # A client needs no engine.

    return Store(lambda: opening.open_store(directory, address, peers, **options), cancel)


def connect(*addresses: str, **options: Unpack[ConnectOptions]) -> Store:
    """Connect to a store whose members run in other processes. See `quorate.store.connect`."""
    return Store(lambda: client.connect(*addresses, **options))


class Namespace:
    """The calls on keys, leases and locks of `quorate.store.Namespace`, with blocking calls."""

    def __init__(self, thread: StoreThread, target: namespaces.Namespace) -> None:
        self.thread = thread
        self._target = target

    def namespace(self, prefix: Key) -> Namespace:
        """Return an object whose calls stay below `prefix`. See `quorate.store.Store.namespace`."""
        return Namespace(self.thread, self._target.namespace(prefix))

    get = in_store_thread(namespaces.Namespace.get)
    range = in_store_thread(namespaces.Namespace.range)
    count = in_store_thread(namespaces.Namespace.count)
    put = in_store_thread(namespaces.Namespace.put)
    delete = in_store_thread(namespaces.Namespace.delete)
    txn = in_store_thread(namespaces.Namespace.txn)
    pages = paged(namespaces.Namespace.pages)
    update = in_calling_thread(namespaces.Namespace.update)
    _pause = in_store_thread(namespaces.Namespace._pause)
    leader = in_store_thread(namespaces.Namespace.leader)
    grant = in_store_thread(namespaces.Namespace.grant)
    revoke = in_store_thread(namespaces.Namespace.revoke)
    keep_alive = in_store_thread(namespaces.Namespace.keep_alive)
    leases = in_store_thread(namespaces.Namespace.leases)
    lease = held_block(namespaces.Namespace.lease)
    lock = held_block(namespaces.Namespace.lock)
    elect = held_block(namespaces.Namespace.elect)

    @block
    @contextmanager
    def view(self, prefix: Key, **options: Unpack[ViewOptions]) -> Iterator[View]:
        """Keep a local copy of the keys with a prefix. See `quorate.store.Store.view`."""
        yield from self._hold(self._target.view(prefix, **options))

    @block
    @contextmanager
    def observe(
        self, name: str, *, timeout: float | None = None, **options: Unpack[ViewOptions]
    ) -> Iterator[ElectedLeaders]:
        """Follow who leads an election. See `quorate.store.Store.observe`."""
        yield from self._hold(self._target.observe(name, timeout=timeout, **options))

    def _hold[T](self, wanted: AbstractAsyncContextManager[T]) -> Iterator[T]:
        holding = HeldBlock(self.thread, wanted, lambda: None)
        with leaving(holding):
            yield holding.entered.result()

    @block
    @contextmanager
    def watch(
        self,
        key: Key | None = None,
        *,
        timeout: float | None = None,
        **wanted: Unpack[WatchOptions],
    ) -> Iterator[Events]:
        """Watch a key or a range for changes. See `quorate.store.Store.watch`.

        An iteration raises TimeoutError after `timeout` seconds without an event; the watch
        continues, and loses nothing. Leaving the block raises Closed in threads that still wait for
        an event.
        """
        timeout = wait_s("timeout", timeout)
        following = EventReader(self.thread, self._target.watch(key, **wanted))
        with leaving(following.holding):
            following.holding.entered.result()
            yield Events(following, timeout)


class Store(Namespace):
    """A replicated key-value store with blocking calls. `close` it, or use it in `with`."""

    def __init__(self, opener: Opener, cancel: threading.Event | None = None) -> None:
        thread = StoreThread(opener, start=False)
        try:
            with thread.opening():
                while not thread.opened.wait(CANCEL_CHECK_S):
                    if cancel is not None and cancel.is_set():
                        thread.stop()
                thread.opened.result()
            super().__init__(thread, thread.store)
        except BaseException:
            thread.close()
            raise

    def close(self) -> None:
        """Stop the member, or close the connection, gracefully."""
        self.thread.close()

    def __enter__(self) -> Store:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    compact = in_store_thread(on_trio.Store.compact)
    members = in_store_thread(on_trio.Store.members)
    add_member = in_store_thread(on_trio.Store.add_member)
    remove_member = in_store_thread(on_trio.Store.remove_member)
    replace_member = in_store_thread(on_trio.Store.replace_member)
    update_member = in_store_thread(on_trio.Store.update_member)
    status = in_store_thread(on_trio.Store.status)
    save = in_store_thread(on_trio.Store.save)
    serve_etcd = in_store_thread(on_trio.Store.serve_etcd)
    serve_metrics = in_store_thread(on_trio.Store.serve_metrics)
    enable_auth = in_store_thread(on_trio.Store.enable_auth)
    disable_auth = in_store_thread(on_trio.Store.disable_auth)
    auth_enabled = in_store_thread(on_trio.Store.auth_enabled)
    add_user = in_store_thread(on_trio.Store.add_user)
    remove_user = in_store_thread(on_trio.Store.remove_user)
    set_password = in_store_thread(on_trio.Store.set_password)
    grant_role = in_store_thread(on_trio.Store.grant_role)
    revoke_role = in_store_thread(on_trio.Store.revoke_role)
    users = in_store_thread(on_trio.Store.users)
    add_role = in_store_thread(on_trio.Store.add_role)
    remove_role = in_store_thread(on_trio.Store.remove_role)
    roles = in_store_thread(on_trio.Store.roles)
    grant_permission = in_store_thread(on_trio.Store.grant_permission)
    revoke_permission = in_store_thread(on_trio.Store.revoke_permission)
    permissions = in_store_thread(on_trio.Store.permissions)


class Events:
    """The changes that `Store.watch` observes. Only one thread may iterate at a time."""

    def __init__(self, following: EventReader, timeout: float | None = None) -> None:
        self._following = following
        self._timeout = timeout

    @property
    def revision(self) -> int:
        """All changes up to this revision were processed. Pass it as `after` to resume the
        watch."""
        return self._following.revision

    def __iter__(self) -> Events:
        return self

    def __next__(self) -> Event:
        asked = self._following.ask()
        if not asked.wait(self._timeout):
            raise TimeoutError(f"no event within {self._timeout:g} s")
        event = asked.result()
        self._following.taken()
        return event
