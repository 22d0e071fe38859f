"""A member of a store that is asked, by lines of its standard input, to measure itself.

Each line is a JSON list, a name of `MEASURES` and its arguments; each answer a line of JSON.
It also runs with the packages of the last release, so it imports only their public interface, and
no other module of `bench`.
"""

import gc
import json
import os
import sys
import time
from collections.abc import Awaitable, Callable

import trio

import metadata

VALUE = b"x" * 100
KEYS_A_TXN = 100


async def load(store: metadata.Store, mode: str, callers: int, seconds: float) -> dict[str, float]:
    """Each caller puts a key or takes and releases a lock of its own, or all get the same key."""

    async def lock(key: str) -> None:
        async with store.lock(key):
            pass

    calls: dict[str, Callable[[str], Awaitable[object]]] = {
        "put": lambda key: store.put(key, VALUE),
        "get": lambda key: store.get("key-0"),
        "lock": lock,
    }
    await store.put("key-0", VALUE)
    return await repeat(calls[mode], callers, seconds)


async def repeat(
    call: Callable[[str], Awaitable[object]], callers: int, seconds: float
) -> dict[str, float]:
    """So many callers, each of which calls again when it has its answer."""
    taken: list[float] = []

    async def ask(number: int) -> None:
        key = f"key-{number}"
        while (asked := time.perf_counter()) < end:
            await call(key)
            taken.append(time.perf_counter() - asked)

    began = time.perf_counter()
    end = began + seconds
    async with trio.open_nursery() as nursery:
        for number in range(callers):
            nursery.start_soon(ask, number)
    elapsed = time.perf_counter() - began
    taken.sort()
    return {
        "per_second": len(taken) / elapsed,
        "p50_us": 1e6 * taken[len(taken) // 2],
        "p99_us": 1e6 * taken[len(taken) * 99 // 100],
    }


async def fill(store: metadata.Store, keys: int, passes: int) -> dict[str, float]:
    """Write so many keys, each `passes` times, and note how long the loop stood still at most."""
    longest, done = 0.0, False

    async def watch_loop() -> None:
        nonlocal longest
        before = time.perf_counter()
        while not done:
            await trio.sleep(0.001)
            now = time.perf_counter()
            longest, before = max(longest, now - before), now

    gc.collect()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_loop)
        for _ in range(passes):
            for first in range(0, keys, KEYS_A_TXN):
                names = range(first, first + KEYS_A_TXN)
                puts = [metadata.put(f"filled-{number:07}", VALUE) for number in names]
                await store.txn([], puts)
        done = True
    return {"longest_pause_ms": 1000 * longest}


async def watchers(store: metadata.Store, count: int) -> dict[str, float]:
    """One key, so many watchers: from the call of `put` until the last one was told."""
    ready, told = 0, trio.Event()
    everybody = trio.Event()
    last = 0.0

    async def watch() -> None:
        nonlocal ready, last
        async with store.watch("watched") as events:
            ready += 1
            if ready == count:
                everybody.set()
            await anext(events)
            ready -= 1
            if not ready:
                last = time.perf_counter()
                told.set()

    async with trio.open_nursery() as nursery:
        for _ in range(count):
            nursery.start_soon(watch)
        await everybody.wait()
        began = time.perf_counter()
        await store.put("watched", VALUE)
        await told.wait()
    return {"last_told_ms": 1000 * (last - began)}


async def leads(store: metadata.Store) -> dict[str, float]:
    status = await store.status()
    return {"leads": status.leader == status.member}


async def serve_etcd(store: metadata.Store) -> dict[str, float]:
    """The port of etcd's API."""
    url = await store.serve_etcd(0)
    return {"port": int(url.rpartition(":")[2])}


MEASURES: dict[str, Callable[..., Awaitable[dict[str, float]]]] = {
    "leads": leads,
    "load": load,
    "fill": fill,
    "watchers": watchers,
    "serve_etcd": serve_etcd,
}


async def main(*arguments: str) -> None:
    directory, address, *peers = arguments
    async with metadata.open(directory, address, peers) as store:
        print(json.dumps({}), flush=True)
        async for lines in trio.lowlevel.FdStream(os.dup(0)):
            for line in lines.splitlines():
                name, *asked = json.loads(line)
                print(json.dumps(await MEASURES[name](store, *asked)), flush=True)


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
