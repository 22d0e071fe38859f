"""Clients for the keys, watches and locks of quorate's key-value store."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Final

import metadata.blocking
from jepsen.clients.client import Failed, Unknown, number_in
from jepsen.clients.key_value import Found
from jepsen.clients.watches import PREFIX, Event, Watching
from metadata.store.errors import LeaseLost, OutcomeUnknown, StoreError
from metadata.store.values import KeyValue

TIMEOUT_S: Final = 5.0
LOCK: Final = "lock"
LOCK_TTL_S: Final = 3
LOCK_WAIT_S: Final = 1.0


@contextmanager
def _outcomes() -> Iterator[None]:
    """Translate the store's exceptions into Unknown and Failed."""
    try:
        yield
    except OutcomeUnknown as error:
        raise Unknown(str(error)) from error
    except StoreError as error:
        raise Failed(str(error)) from error


class StoreKeys:
    """Reads and conditionally writes keys through one member of quorate's key-value store."""

    def __init__(self, address: str) -> None:
        self._store = metadata.blocking.connect(address, timeout=TIMEOUT_S)

    def get(self, keys: Sequence[str]) -> Found:
        with _outcomes():
            rows = [each for each in self._read(keys) if each is not None]
        return {
            row.key.decode(): (row.value.decode(errors="replace"), row.modified) for row in rows
        }

    def _read(self, keys: Sequence[str]) -> list[KeyValue | None]:
        if len(keys) == 1:
            return [self._store.get(keys[0])]
        results: Any = self._store.txn([], [metadata.get(key) for key in keys]).results
        return [row for found in results for row in found]

    def put(self, values: Mapping[str, str], revisions: Mapping[str, int] | None = None) -> bool:
        when = [metadata.modified(key) == each for key, each in (revisions or {}).items()]
        then = [metadata.put(key, value) for key, value in values.items()]
        with _outcomes():
            return self._store.txn(when, then).succeeded

    def close(self) -> None:
        self._store.close()


class StoreChanges:
    """Writes and watches the keys below a fixed prefix, through one member of quorate's key-value
    store."""

    def __init__(self, address: str) -> None:
        self._store = metadata.blocking.connect(address, timeout=TIMEOUT_S)

    def change(self, values: Mapping[str, int]) -> int:
        puts = [metadata.put(PREFIX + key, str(value)) for key, value in values.items()]
        with _outcomes():
            return self._store.txn([], puts).revision

    def watch(self, after: int) -> Watching:
        with _outcomes():
            return _StoreEvents(self._store, after)

    def close(self) -> None:
        self._store.close()


class _StoreEvents:
    def __init__(self, store: metadata.blocking.Store, after: int) -> None:
        self._watching = ExitStack()
        self._events = self._watching.enter_context(store.watch(prefix=PREFIX, after=after))

    @property
    def revision(self) -> int:
        return self._events.revision

    def __iter__(self) -> Iterator[Event]:
        with _outcomes():
            for event in self._events:
                assert event.value is not None
                yield (
                    event.revision,
                    event.key.decode().removeprefix(PREFIX),
                    number_in(event.value),
                )

    def close(self) -> None:
        with suppress(StoreError):
            self._watching.close()


class StoreLock:
    """A `Client` that acquires, uses and releases a lock of quorate's key-value store."""

    def __init__(self, address: str, limit: int = 1) -> None:
        self._limit = limit
        self._store = metadata.blocking.connect(address, timeout=TIMEOUT_S)
        self._holding = ExitStack()
        self._held: Any = None

    def invoke(self, f: str, value: Any) -> Any:
        """Acquire, use or release the lock, and return the holder's fencing token."""
        try:
            if f == "acquire":
                wanted = self._store.lock(LOCK, limit=self._limit, ttl=LOCK_TTL_S, wait=LOCK_WAIT_S)
                self._held = self._holding.enter_context(wanted)
            token: int = self._held.token
            if f == "use":
                self._use()
            elif f == "release":
                self._holding.close()
        except OutcomeUnknown as error:
            raise Unknown(str(error)) from error
        except StoreError as error:
            self._let_go()
            raise Failed(str(error)) from error
        return token

    def _use(self) -> None:
        self._held.check()

    def _let_go(self) -> None:
        with suppress(StoreError):  # the lock may be lost already
            self._holding.close()

    def close(self) -> None:
        self._let_go()
        self._store.close()


class StoreSemaphore(StoreLock):
    """A `Client` for a semaphore of quorate's key-value store. Like a holder that was paused, it
    writes without asking whether it still holds the semaphore, and leaves that to `is_owner`."""

    def _use(self) -> None:
        write = metadata.put(f"{LOCK}-user", str(self._held.token))
        if not self._store.txn([self._held.is_owner], [write]).succeeded:
            raise LeaseLost("the store has refused the write of a former holder")
