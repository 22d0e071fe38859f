"""Shares shards evenly, like shards.py, in a program with threads. Each shard has a thread."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress

from quorate.store import LeaseLost, LeaseNotFound, Locked, OutcomeUnknown, Unavailable, blocking

# python shards_in_threads.py 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 worker-1
MEMBERS, NAME = sys.argv[1:]
SHARDS = 12


def take_part(store: blocking.Namespace) -> None:
    stop = threading.Event()

    def is_mine(shard: int) -> bool:
        everyone = sorted(workers.copy())
        return bool(everyone) and everyone[shard % len(everyone)] == me

    def work(shard: int) -> None:
        # A thread cannot be cancelled, so it waits for the former worker only a second at a time.
        election = store.elect(f"shards/{shard}", NAME, lease=lease, wait=1)
        with suppress(Locked), election as held:
            print(f"{NAME} takes shard {shard}", flush=True)
            while is_mine(shard) and not stop.is_set():
                held.check()
                time.sleep(0.1)  # one step of the shard's work

    def follow(shard: int) -> None:
        while not stop.wait(0.1):
            lease.check()
            if is_mine(shard):
                work(shard)

    with store.lease(ttl=5) as lease:
        me = f"workers/{lease.id}".encode()
        store.put(me, NAME, lease=lease)
        with store.view("workers/") as workers, ThreadPoolExecutor(SHARDS) as threads:
            try:
                for ended in as_completed(threads.submit(follow, each) for each in range(SHARDS)):
                    ended.result()  # raises the first error, which stops the other threads
            finally:
                stop.set()


with blocking.connect(MEMBERS) as client:
    while True:
        try:
            take_part(client.namespace("indexer/"))
        except (LeaseLost, LeaseNotFound, Unavailable, OutcomeUnknown) as error:
            print(f"{NAME} starts again: {error}", file=sys.stderr)
            time.sleep(1)
