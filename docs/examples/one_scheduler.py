"""APScheduler in several processes. Only one of them runs the jobs at a time.

    python one_scheduler.py 127.0.0.1:7211 127.0.0.1:7212 127.0.0.1:7213
    python one_scheduler.py 127.0.0.1:7212 127.0.0.1:7211 127.0.0.1:7213
    python one_scheduler.py 127.0.0.1:7213 127.0.0.1:7211 127.0.0.1:7212

Arguments: the address of this member, and those of the others. Kill the process that prints:
another one continues its work when the lease of the lock has expired."""

import asyncio
import os
import sys
from contextlib import suppress

import quorate.store
from apscheduler.schedulers.asyncio import AsyncIOScheduler
from quorate.store import aio

LOCK_TTL_S = 3


async def report(store: aio.Store, lock: quorate.store.Held) -> None:
    """Write the next report. Its number is in the store, so another process can continue."""
    with suppress(quorate.store.ConditionFailed):  # A former holder is fenced.
        number = await store.update(
            "reports", lambda last: str(int(last or 0) + 1), when=[lock.is_owner]
        )
        print(f"report {int(number.value)} by process {os.getpid()}", flush=True)


async def schedule(store: aio.Store) -> None:
    """Wait for the lock, and run the jobs until it is lost."""
    async with store.lock("scheduler", ttl=LOCK_TTL_S) as lock:
        scheduler = AsyncIOScheduler()
        scheduler.add_job(report, "interval", [store, lock], seconds=0.5)
        scheduler.start()
        try:
            await asyncio.Event().wait()
        finally:
            scheduler.shutdown(wait=False)


async def main(address: str, *others: str) -> None:
    async with aio.open(f"scheduler-data/{address}", address, others) as store:
        while True:
            try:
                await schedule(store)
            except (
                quorate.store.LeaseLost,
                quorate.store.Unavailable,
                quorate.store.OutcomeUnknown,
            ) as error:
                print(f"not scheduling: {error}", flush=True)


asyncio.run(main(*sys.argv[1:]))
