"""Adds and removes voters of the metadata quorum."""

from metadata.cluster.decisions.balance import has_majority
from partitions.clients.kafka import CONTROLLER, Client
from partitions.clients.tools.admin import health, store
from partitions.clients.tools.admin.broker_views import ask_brokers, require_view
from partitions.clients.tools.admin.quorum import describe, voters
from partitions.clients.tools.errors import ClusterUnavailable, Failed, NotFound, TimedOut
from partitions.clients.tools.notices import note
from partitions.protocol import wire

TIMEOUT_MS = 30_000
LOOK_S = 0.2
QUIET_S = 2.0
"""After removing a voter of the metadata quorum, a command waits until the embedded key-value store
no longer needs that broker. It tells the user so once the wait has taken this many seconds."""


async def change(client: Client, broker: int, *, vote: bool) -> None:
    """Add the broker to the metadata quorum's voters, or remove it. Return once the change is
    made."""
    members = (await describe(client))["members"]
    found = next((each for each in members if each["id"] == broker), None)
    if found is None:
        raise NotFound(f"broker {broker} is not in the metadata quorum, and not registered")
    if vote and found["role"] == "observer" and broker not in await client.brokers():
        raise ClusterUnavailable(f"broker {broker} is not running; nothing was changed")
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
    """Return the voters that would remain without `broker`. Raise Failed if the controller would
    refuse to remove it."""
    present = voters(await describe(client))
    if broker not in present:
        raise NotFound(f"broker {broker} has no vote")
    if len(present) == 1:
        raise Failed(f"broker {broker} is the only voter: give another broker a vote first")
    others = present - {broker}
    if not has_majority(others, await client.brokers()):
        raise Failed(f"without broker {broker} the running voters would have no majority")
    return sorted(others)


async def wait_for_store(client: Client, broker: int, wait_s: float) -> None:
    """Wait until the embedded key-value store, if there is one, no longer needs a broker that has
    left the metadata quorum. Raises TimedOut after `wait_s`."""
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
    found = await ask_brokers(client)
    require_view(found)
    present = health.summarize(found)["voters"] or ()
    views, follows = health.store_views(found), health.store_follows(found)
    return store.obstacle(broker, views, present, follows=follows)
