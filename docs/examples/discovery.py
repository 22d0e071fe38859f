"""Service discovery: registers a service, and prints who is up and who leads, without polling."""

import asyncio
import sys
from collections.abc import Awaitable, Callable

from quorate.store import LeaseLost, LeaseNotFound, OutcomeUnknown, Unavailable, aio

# python discovery.py 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 api-1 127.0.0.1:8000
MEMBERS, NAME, ADDRESS = sys.argv[1:]


async def register(store: aio.Store) -> None:
    async with store.lease(ttl=5) as lease:
        await store.put(f"services/{NAME}", ADDRESS, lease=lease)
        async with store.elect("primary", NAME, ttl=5):
            await asyncio.Event().wait()  # the primary's work, until it is cancelled


async def print_services(store: aio.Store) -> None:
    async with store.view("services/") as services:
        async for _ in services.changes():
            addresses = sorted(address.decode() for address in services.values())
            print("last known:" if services.is_stale else "up:", *addresses, flush=True)


async def print_primary(store: aio.Store) -> None:
    async with store.observe("primary") as leaders:
        async for leader in leaders:
            print("primary:", leader.value.decode() if leader else "nobody", flush=True)


async def retry(job: Callable[[aio.Store], Awaitable[None]], store: aio.Store) -> None:
    while True:
        try:
            await job(store)
        except (LeaseLost, LeaseNotFound, Unavailable, OutcomeUnknown) as error:
            print(f"{job.__name__} starts again: {error}", file=sys.stderr)
            await asyncio.sleep(1)


async def main() -> None:
    async with aio.connect(MEMBERS) as store, asyncio.TaskGroup() as tasks:
        for job in (register, print_services, print_primary):
            tasks.create_task(retry(job, store))


asyncio.run(main())
