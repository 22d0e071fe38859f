"""Puts, gets and locks of three members of the store or of etcd, and their floors.

Each load has two figures: in the process of a member that does not lead, and through etcd's API,
whose names begin with `api_`. etcd can only be called in one way, which counts for both.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trio
import trio.lowlevel

from bench.goals.brokers import replication
from bench.goals.builds import build
from bench.goals.systems import System, Turn
from bench.rounds import Figures
from bench.store import member, meta
from jepsen.clients.client import Unsuitable

ETCD = "etcd"
API = "api_"


@contextmanager
def start(side: str, directory: Path) -> Iterator[System]:
    """Three members."""
    reason = meta.why_no_loader()
    if side == ETCD:
        if reason:
            raise Unsuitable(reason)
        with meta.etcd(directory) as (endpoints, pids):
            yield System(directory, pids, endpoints)
        return
    code = build(side, directory.parent)
    with meta.members(directory, code.python, code.environment) as members:
        yield System(directory, members.pids, members.serve_etcd(), members)


def load(mode: str, callers: int, turn: Turn) -> Figures:
    """`mode` is put, get or lock; gets are linearizable."""
    members = turn.system.members
    with turn.timed():
        found = _through_api(turn.system.address, mode, callers, turn.seconds)
        if members is None:
            return found | {name.removeprefix(API): value for name, value in found.items()}
        follower = 1 if members.ask("leads")["leads"] else 0
        return found | members.ask("load", mode, callers, turn.seconds, member=follower)


def _through_api(endpoints: str, mode: str, callers: int, seconds: float) -> Figures:
    if meta.why_no_loader():  # which is said as the reason why etcd is missing
        return {}
    found = meta.load(endpoints, mode, callers, seconds)
    return {API + name: value for name, value in found.items()}


async def _switch(key: str) -> None:
    await trio.lowlevel.checkpoint()


def floor(mode: str, callers: int, turn: Turn) -> Figures:
    """A call waits for the caller's own work, for a round trip to a majority and, if it is a put,
    for its syncs. The own work of a caller in the process is a round trip to the leader, and a
    switch of trio's tasks; of etcd's client, a call of a server that answers at once."""
    with turn.timed():
        parts = replication(turn)
        tasks = trio.run(member.repeat, _switch, callers, turn.seconds / 2)
        bare = _through_api("bare", mode, callers, turn.seconds)
    found = {"round_trip_us": parts["round_trip_us"]}
    if mode == "put":
        found["sync_us"] = parts["sync_us"]
    majority_us = sum(found.values())
    waiting_us = parts["round_trip_us"] + majority_us
    if callers == 1:
        found["p50_us"] = waiting_us + tasks["p50_us"]
        if bare:
            found["client_us"] = bare[API + "p50_us"]
            found[API + "p50_us"] = found["client_us"] + majority_us
        return found
    found["waiting_per_second"] = most = callers * 1e6 / waiting_us
    found["tasks_per_second"] = tasks["per_second"]
    found["per_second"] = min(most, tasks["per_second"])
    if bare:
        found["client_per_second"] = bare[API + "per_second"]
        found[API + "per_second"] = min(most, found["client_per_second"])
    return found
