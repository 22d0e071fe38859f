"""Programs that hold a lock of quorate's store, one for each of its APIs.

Each learns that it has lost the lock only as a user's program would: a task is cancelled, a thread
checks `is_held`, and the child of `quorate meta lock` is killed.
"""

import asyncio
import os
import selectors
import subprocess
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, AsyncExitStack, ExitStack, contextmanager, suppress
from functools import partial
from typing import IO, Any, Final, NamedTuple

import trio

import metadata
from jepsen.clients.client import Failed
from metadata.store.errors import StoreError
from metadata.store.host.futures import ThreadWork
from metadata.store.host.threads import StoreThread
from raftlog import launcher

EMBEDDABLE: Final = ("trio", "asyncio", "threads")
APIS: Final = (*EMBEDDABLE, "tooz", "command")
PREFIX: Final = "tooz/locks/"
"""All lock names begin with this prefix, because the tooz driver always adds it."""
STEP_S: Final = 0.01
LEASE_STEP_S: Final = 0.1
START_S: Final = 3.0
"""`quorate meta lock` gets this many extra seconds to acquire the lock, since it has to start
first."""
TTL_S: Final = 2
WAIT_S: Final = 1.0
WORK_S: Final = 0.25
"""Each `use` operation of a lock's holder takes this many seconds, so that a lock is often held for
longer than its lease's time-to-live, and must be renewed."""


class Holder(NamedTuple):
    """A program that has acquired a lock."""

    token: int
    works: Callable[[], bool]
    """Returns whether the program still acts as the holder of the lock."""


Hold = Callable[[str, float], AbstractContextManager[Holder]]
"""A function of this type takes a lock's name and the seconds to wait for it, and returns a context
manager that holds the lock. It raises Failed or StoreError if that fails."""
Opener = Callable[[Any], Any]
"""A function that gets one of the key-value store's Python API modules (for trio, asyncio or
threads), and opens the store with that module's `open` or `connect`."""


def connected(
    api: str, addresses: Sequence[str], ttl: int, shared: bool = False
) -> AbstractContextManager[Hold]:
    """Return a context manager that connects to quorate's key-value store at `addresses`, and
    yields a function to acquire locks. `api` selects the interface: `trio`, `asyncio`, `threads`,
    `tooz` or `command`. `shared` is as in `opened`."""
    if api in EMBEDDABLE:
        return opened(api, lambda module: module.connect(*addresses), ttl, shared)
    return (_tooz if api == "tooz" else _command)(",".join(addresses), ttl)


def opened(
    api: str, opener: Opener, ttl: int, shared: bool = False
) -> AbstractContextManager[Hold]:
    """Return a context manager that opens the key-value store with `opener`, and yields a function
    to acquire locks through `api` (`trio`, `asyncio` or `threads`).

    `opener` may connect to remote members, or run a member of the store in this process. With
    `shared`, all locks use one lease, which is only replaced when it is lost.
    """
    return {"trio": _trio, "asyncio": _asyncio, "threads": _threads}[api](opener, ttl, shared)


class _SharedLease:
    """Keeps a lease for all locks of a program, in a task or in a thread."""

    def __init__(self, store: Any, ttl: int) -> None:
        self._store = store
        self._ttl = ttl
        self._lease: Any = None
        self.ended = threading.Event()

    def lock(self, name: str, wait: float) -> Any:
        if self._lease is None:
            raise Failed("no lease was granted yet")
        return self._store.lock(name, lease=self._lease, wait=wait)

    async def keep_in_task(self, sleep: Callable[[float], Awaitable[None]]) -> None:
        while not self.ended.is_set():
            with suppress(StoreError):
                async with self._store.lease(self._ttl) as self._lease:
                    while not self.ended.is_set():
                        await sleep(LEASE_STEP_S)
            await sleep(LEASE_STEP_S)

    def keep_in_thread(self) -> None:
        while not self.ended.is_set():
            with suppress(StoreError), self._store.lease(self._ttl) as self._lease:
                while not self.ended.wait(LEASE_STEP_S):
                    self._lease.check()
            self.ended.wait(LEASE_STEP_S)


@contextmanager
def _locks(
    store: Any, ttl: int, shared: bool, start_keeping: Callable[[_SharedLease], object]
) -> Iterator[Callable[..., Any]]:
    """Yield the function that makes a lock of `store`, with a lease of its own or a shared one."""
    if not shared:
        yield partial(store.lock, ttl=ttl)
        return
    lease = _SharedLease(store, ttl)
    start_keeping(lease)
    try:
        yield lease.lock
    finally:
        lease.ended.set()


@contextmanager
def _in_task(
    start: Callable[[Any], Future[None] | ThreadWork[None]],
    sleep: Callable[[float], Awaitable[None]],
    lock: Callable[..., Any],
    name: str,
    wait_s: float,
) -> Iterator[Holder]:
    token, ended = Future[int](), threading.Event()
    is_decided = threading.Event()
    token.add_done_callback(lambda _: is_decided.set())

    async def work() -> None:
        async with lock(PREFIX + name, wait=wait_s) as held:
            token.set_result(held.token)
            try:
                while not ended.is_set():
                    await sleep(STEP_S)
            finally:
                ended.set()

    task = start(work)
    task.add_done_callback(lambda _: is_decided.set())
    try:
        is_decided.wait()
        if token.done():
            yield Holder(token.result(), lambda: not ended.is_set())
    finally:
        ended.set()
        task.exception()  # This waits for its end.
    task.result()


@contextmanager
def _trio(opener: Opener, ttl: int, shared: bool) -> Iterator[Hold]:
    def keep(lease: _SharedLease) -> None:
        thread.start(partial(lease.keep_in_task, trio.sleep))

    thread = StoreThread(partial(opener, metadata))
    try:
        thread.opened.result()
        with _locks(thread.store, ttl, shared, keep) as lock:
            yield partial(_in_task, thread.start, trio.sleep, lock)
    finally:
        thread.close()


@contextmanager
def _asyncio(opener: Opener, ttl: int, shared: bool) -> Iterator[Hold]:
    def start(work: Any) -> Future[Any]:
        return asyncio.run_coroutine_threadsafe(work(), loop)

    def keep(lease: _SharedLease) -> None:
        keeping = start(partial(lease.keep_in_task, asyncio.sleep))
        stack.push_async_callback(asyncio.wrap_future, keeping)

    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        store = start(partial(stack.enter_async_context, opener(metadata.aio))).result()
        with _locks(store, ttl, shared, keep) as lock:
            yield partial(_in_task, start, asyncio.sleep, lock)
    finally:
        start(stack.aclose).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def _threads(opener: Opener, ttl: int, shared: bool) -> Iterator[Hold]:
    @contextmanager
    def hold(name: str, wait_s: float) -> Iterator[Holder]:
        with lock(PREFIX + name, wait=wait_s) as held:
            yield Holder(held.token, lambda: held.is_held)

    def keep(lease: _SharedLease) -> None:
        threading.Thread(target=lease.keep_in_thread, daemon=True).start()

    with opener(metadata.blocking) as store, _locks(store, ttl, shared, keep) as lock:
        yield hold


@contextmanager
def _tooz(addresses: str, ttl: int) -> Iterator[Hold]:
    from tooz import ToozError, coordination

    @contextmanager
    def hold(name: str, wait_s: float) -> Iterator[Holder]:
        try:
            if not coordinator.is_started:
                coordinator.start()
            lock: Any = coordinator.get_lock(name.encode())
            if not lock.acquire(wait_s):
                raise Failed("somebody else holds the lock")
            try:
                yield Holder(lock.token, lambda: lock.acquired)
            finally:
                was_held = lock.release()
        except ToozError as error:
            raise Failed(str(error)) from error
        if not was_held:
            raise Failed("the lock was lost")

    coordinator = coordination.get_coordinator(f"quorate://{addresses}?lock_timeout={ttl}", b"me")
    try:
        yield hold
    finally:
        if coordinator.is_started:
            coordinator.stop()


@contextmanager
def _command(addresses: str, ttl: int) -> Iterator[Hold]:
    yield partial(_in_script, launcher.quorate("meta", "lock", "-a", addresses, f"--ttl={ttl}"))


@contextmanager
def _in_script(command: Sequence[str], name: str, wait_s: float) -> Iterator[Holder]:
    """Hold a lock during a `with` block by running a shell script under the command
    `quorate meta lock`.

    The script starts `cat` as a stand-in for the work that the lock protects. That process ignores
    SIGTERM and echoes its input, so an echo proves that the work is still running.
    """
    script = "(trap '' TERM; echo $QUORATE_LOCK_TOKEN; exec cat); exit"
    pipe, words = subprocess.PIPE, [*command, PREFIX + name, "sh", "-c", script]
    with subprocess.Popen(words, bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe) as process:

        def works() -> bool:
            assert process.stdin is not None
            with suppress(BrokenPipeError):
                process.stdin.write(b"\n")
            return bool(_read(process.stdout, START_S))

        if token := _read(process.stdout, wait_s + START_S):
            yield Holder(int(token), works)
        else:
            process.terminate()
        said = process.communicate()[1].decode(errors="replace").strip()
    if process.returncode or not token:
        raise Failed(said or "somebody else holds the lock")


def _read(pipe: IO[bytes] | None, limit_s: float) -> bytes:
    assert pipe is not None
    with selectors.PollSelector() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        return os.read(pipe.fileno(), 100) if selector.select(limit_s) else b""


class HolderClient:
    """A test client that acquires, uses and releases a lock of quorate's key-value store. It can
    test any of the store's lock APIs: its argument `program` supplies the function that takes the
    lock."""

    def __init__(self, program: AbstractContextManager[Hold]) -> None:
        self._running, self._holding = ExitStack(), ExitStack()
        self._hold = self._running.enter_context(program)
        self._holder: Holder

    def invoke(self, f: str, value: Any) -> Any:
        """Acquire, use or release the lock, and return the holder's fencing token."""
        try:
            if f == "acquire":
                self._holder = self._holding.enter_context(self._hold("lock", WAIT_S))
            elif f == "release":
                self._holding.close()
            else:
                time.sleep(WORK_S)
                if not self._holder.works():
                    self._holding.close()
                    raise Failed("the lock was lost")
        except StoreError as error:
            raise Failed(str(error)) from error
        return self._holder.token

    def close(self) -> None:
        with self._running, suppress(Failed, StoreError):
            self._holding.close()
