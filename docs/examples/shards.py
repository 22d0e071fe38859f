"""Shares shards evenly among the workers that are running. A shard has at most one worker."""

import asyncio
import sys

from quorate.store import Lease, LeaseLost, LeaseNotFound, OutcomeUnknown, Unavailable, aio

# python shards.py 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 worker-1
MEMBERS, NAME = sys.argv[1:]
SHARDS = 12


async def work(store: aio.Namespace, lease: Lease, shard: int) -> None:
    async with store.elect(f"shards/{shard}", NAME, lease=lease):  # waits for the former worker
        print(f"{NAME} takes shard {shard}", flush=True)
        await asyncio.Event().wait()  # the shard's work, until it is cancelled


async def take_part(store: aio.Namespace) -> None:
    async with store.lease(ttl=5) as lease:
        me = f"workers/{lease.id}".encode()
        await store.put(me, NAME, lease=lease)
        running: dict[int, asyncio.Task[None]] = {}
        async with store.view("workers/") as workers, asyncio.TaskGroup() as tasks:
            async for _ in workers.changes():
                everyone = sorted(workers)
                mine = range(everyone.index(me), SHARDS, len(everyone)) if me in everyone else ()
                for shard in running.keys() - mine:
                    running.pop(shard).cancel()
                for shard in mine - running.keys():
                    running[shard] = tasks.create_task(work(store, lease, shard))


async def main() -> None:
    async with aio.connect(MEMBERS) as store:
        while True:
            try:
                await take_part(store.namespace("indexer/"))
            except* (LeaseLost, LeaseNotFound, Unavailable, OutcomeUnknown) as errors:
                print(f"{NAME} starts again: {errors.exceptions[0]}", file=sys.stderr)
                await asyncio.sleep(1)


asyncio.run(main())
