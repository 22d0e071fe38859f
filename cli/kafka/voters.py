"""Gives and takes votes in the metadata quorum."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from cli.errors import Failed, NotFound, TimedOut
from cli.kafka import health, store
from cli.kafka.quorum import describe, voters
from cli.kafka.survey import require_view, survey
from cli.terminal.output import note
from metadata.cluster.decisions import Location, choose_voter
from partitions import wire
from partitions.client import CONTROLLER, Client

TIMEOUT_MS = 30_000
LOOK_S = 0.2
QUIET_S = 2.0
"""A wait that is shorter is not mentioned."""


async def change(client: Client, broker: int, *, vote: bool) -> None:
    """Give a broker a vote, or take it. Returns when the quorum has changed."""
    members = (await describe(client))["members"]
    found = next((each for each in members if each["id"] == broker), None)
    if found is None:
        raise NotFound(f"broker {broker} is not in the metadata quorum, and not registered")
    directory = bytes.fromhex(found["directory"])
    add = wire.add_raft_voter.AddRaftVoterRequest(
        cluster_id=None, voter_id=broker, voter_directory_id=directory, timeout=TIMEOUT_MS
    )
    remove = wire.remove_raft_voter.RemoveRaftVoterRequest(
        cluster_id=None, voter_id=broker, voter_directory_id=directory
    )
    request: wire.Request[wire.Response] = add if vote else remove
    await client.request(CONTROLLER, request)


async def check_removal(client: Client, broker: int) -> list[int]:
    """The voters that would be left. Raises why the controller would not take the broker's vote."""
    present = voters(await describe(client))
    if broker not in present:
        raise NotFound(f"broker {broker} has no vote")
    if len(present) == 1:
        raise Failed(f"broker {broker} is the only voter: give another broker a vote first")
    return sorted(present - {broker})


async def hand_over(
    client: Client, broker: int, live: Mapping[int, Location], candidates: Collection[int]
) -> None:
    """Take the vote of a broker, if it has one, and give it to one of the candidates. `live` has
    the other brokers that run.

    Of an even number of votes, one is only taken: the quorum tolerates as many losses without it.
    So nobody else gets a vote if this was interrupted and is repeated.
    """
    present = voters(await describe(client))
    if broker not in present:
        return
    successor = choose_voter(present, live, candidates) if len(present) % 2 else None
    if successor is not None:
        note(f"quorate: broker {successor} gets the vote of broker {broker}")
        await change(client, successor, vote=True)
    await change(client, broker, vote=False)


async def wait_for_store(client: Client, broker: int, wait_s: float) -> None:
    """Return when the brokers' store, if there is one, can do without a broker that has lost its
    vote. Raises Failed after `wait_s`."""
    began, told = client.network.now_s(), ""
    while why := await _store_obstacle(client, broker):
        waited_s = client.network.now_s() - began
        if waited_s >= wait_s:
            raise TimedOut(
                f"broker {broker} still votes in the store after {wait_s:g} s, so keep it running "
                f"until `quorate cluster health` shows the store without it: {why}"
            )
        if why != told and waited_s > QUIET_S:
            told = why
            note(f"quorate: broker {broker} still votes in the store: {why}")
        await client.network.sleep(LOOK_S)


async def _store_obstacle(client: Client, broker: int) -> str:
    found = await survey(client)
    require_view(found)
    present = health.summarize(found)["voters"] or ()
    views, follows = health.store_views(found), health.store_follows(found)
    return store.obstacle(broker, views, present, follows=follows)
