"""One member with a replicated counter, on our engine or on PySyncObj's: see `bench.store.syncobj`.

    python -m bench.store.counter ENGINE SETTINGS ADDRESS PEER...

answers each line of its input, `once SECONDS` or `burst CALLS`, with JSON.
"""

import json
import os
import sys
import time
from importlib import import_module
from statistics import median
from typing import Any


def once(counter: Any, seconds: float) -> dict[str, float]:
    """One call at a time."""
    taken = []
    end = time.perf_counter() + seconds
    while (asked := time.perf_counter()) < end:
        counter.inc(sync=True)
        taken.append(time.perf_counter() - asked)
    return {"p50_us": 1e6 * median(taken)}


def burst(counter: Any, calls: float) -> dict[str, float]:
    """Many, and only the last one is waited for."""
    began = time.perf_counter()
    for _ in range(int(calls) - 1):
        counter.inc()
    counter.inc(sync=True)
    return {"per_second": calls / (time.perf_counter() - began)}


MEASURES = {"once": once, "burst": burst}


def main(engine: str, settings: str, address: str, *peers: str) -> None:
    syncobj, batteries = import_module(engine), import_module(f"{engine}.batteries")
    counter = batteries.ReplCounter()
    conf = syncobj.SyncObjConf(**json.loads(settings))
    syncobj.SyncObj(address, [peer for peer in peers if peer != address], conf, [counter])
    counter.inc(sync=True)
    print(json.dumps({}), flush=True)
    for line in sys.stdin:
        name, argument = line.split()
        measured = MEASURES[name](counter, float(argument))
        print(json.dumps(measured), flush=True)
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
