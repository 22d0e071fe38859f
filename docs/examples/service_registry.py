"""A service registry without a server: each service registers itself, and prints all live services.

    python service_registry.py api 127.0.0.1:7201 127.0.0.1:7202 127.0.0.1:7203
    python service_registry.py mail 127.0.0.1:7202 127.0.0.1:7201 127.0.0.1:7203
    python service_registry.py shop 127.0.0.1:7203 127.0.0.1:7201 127.0.0.1:7202

Arguments: the service's name, the address of this member, and the addresses of the others. If a
process is killed, its service disappears when the lease expires."""

import sys

import quorate.store
import trio

TTL_S = 3


async def register(store: quorate.store.Store, name: str, address: str) -> None:
    """Register, and print the registry whenever it changes, until the lease expires."""
    async with store.lease(TTL_S) as lease, store.watch(prefix="services/") as changes:
        await store.put(f"services/{name}", address, lease=lease)
        while True:
            services = await store.range(prefix="services/")
            print("up:", *(each.key.decode().split("/")[1] for each in services), flush=True)
            await anext(changes)


async def main(name: str, address: str, others: list[str]) -> None:
    async with quorate.store.open(f"registry-data/{name}", address, others) as store:
        while True:
            try:
                await register(store, name, address)
            except (
                quorate.store.LeaseLost,
                quorate.store.Unavailable,
                quorate.store.OutcomeUnknown,
            ) as error:
                print(f"not registered: {error}", flush=True)  # there is no majority: retry


trio.run(main, sys.argv[1], sys.argv[2], sys.argv[3:])
