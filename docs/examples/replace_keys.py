"""Replaces any number of keys at once: readers see all the old keys, or all the new ones."""

import sys
from collections.abc import Mapping
from itertools import batched

from quorate.store import LeaseLost, blocking, delete, put

BATCH = 128  # A transaction has at most 128 operations, and 1.5 MiB.


def replace(store: blocking.Namespace, values: Mapping[str, str]) -> None:
    with store.lock("writer") as held:
        prefix = f"versions/{held.token:020}/"  # Tokens rise, so earlier versions sort lower.
        puts = [put(prefix + key, value) for key, value in values.items()]
        # The switch also deletes what a writer has left behind that died halfway.
        switch = (put("current", prefix), delete(start="versions/", end=prefix))
        for operations in (*batched(puts, BATCH, strict=False), switch):
            if not store.txn([held.is_owner], operations).succeeded:
                raise LeaseLost("another writer has taken over, and nothing was replaced")


def read(store: blocking.Namespace) -> dict[bytes, bytes]:
    current = store.range(prefix="current")
    if not current:
        return {}
    found = store.namespace(current[0].value).range(revision=current.revision)
    return {each.key: each.value for each in found}


if __name__ == "__main__":  # python replace_keys.py 127.0.0.1:7001 9.99
    members, price = sys.argv[1:]
    with blocking.connect(members) as store:
        prices = store.namespace("prices/")
        replace(prices, {f"item-{number}": price for number in range(1000)})
        now = read(prices)
        print(len(now), "prices:", *{value.decode() for value in now.values()})
