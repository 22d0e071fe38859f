"""Decommissions, replaces and re-replicates brokers in clusters that run an earlier release.

Normally the controller carries out these operations. In earlier releases it cannot, and brokers do
not send the reports that it would plan with. So the command takes the steps itself, through Kafka's
admin requests.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from metadata.cluster.decisions import BrokerLocation, choose_voter
from metadata.cluster.decisions.balance import Nodes, TopicAndPartition
from partitions.client import Address, Client
from partitions.client.errors import unless_lacking
from partitions.tools.admin import draining, quorum, voters
from partitions.tools.admin.connecting import ask_each
from partitions.tools.admin.reassignments import balance, moving
from partitions.tools.admin.reassignments.progress import ASK_S, leaders
from partitions.tools.errors import Failed, TimedOut
from partitions.tools.notices import note
from partitions.tools.target import step_s
from partitions.wire import list_wishes


async def has_earlier_brokers(client: Client) -> bool:
    """Return whether some running broker has a release from before the controller could
    decommission, replace and re-replicate brokers by itself."""

    async def lacks(single: Client, address: Address) -> bool:
        request = list_wishes.ListWishesRequest()
        return await unless_lacking(single.request(address, request)) is None

    answers = await ask_each(client, await client.brokers(), step_s(ASK_S, client.timeout_s), lacks)
    return True in answers.values()


async def decommission(client: Client, broker: int, wait_s: float) -> set[TopicAndPartition]:
    """Empty a broker: let another broker replace it as a voter of the metadata quorum, and move its
    leaderships and replicas away. Return the partitions that are still on it after `wait_s`."""
    there, seen = await moving.layout(client), await balance.ask_all(client)
    plan = balance.without(broker, there, seen)
    drained = {node for node, each in seen.items() if each.is_draining}
    await _hand_over_vote(client, broker, there, there.nodes.keys() - drained)
    await draining.set_draining(client, broker)
    await moving.reassign(client, plan)
    return await moving.wait(client, there.held_by(broker), wait_s)


async def replace(
    client: Client, broker: int, successor: int, wait_s: float
) -> set[TopicAndPartition]:
    """Make the broker `successor` take over a lost broker's replicas, and its place among the
    metadata quorum's voters.

    Return the partitions that have not moved after `wait_s`. If there are none, the lost broker is
    unregistered.
    """
    there = await moving.layout_with(client, broker)
    plan = moving.replacing(broker, successor, there)
    await _hand_over_vote(client, broker, there, [successor])
    await moving.reassign(client, plan)
    left = await moving.wait(client, there.held_by(broker), wait_s)
    if not left:
        await voters.wait_for_store(client, broker, wait_s)
        await moving.unregister(client, broker)
    return left


async def re_replicate(client: Client, broker: int, wait_s: float) -> set[TopicAndPartition]:
    """Copy a broker's missing and offline replicas back to it. Return the partitions that it still
    lacks after `wait_s`."""
    there, offline = await moving.layout(client), await moving.replicas_on(client, broker)
    plan = {partition: nodes for partition, nodes in there.replicas.items() if broker in nodes}
    if damaged := {partition: nodes for partition, nodes in plan.items() if offline.get(partition)}:
        await _renew(client, broker, damaged, wait_s)
    await moving.reassign(client, plan)
    return await moving.wait(client, set(plan), wait_s)


async def _renew(
    client: Client, broker: int, damaged: Mapping[TopicAndPartition, Nodes], wait_s: float
) -> None:
    """Rebuild a broker's offline replicas of the `damaged` partitions. Each partition is reassigned
    without the broker, which deletes the replica, and then with it, which copies the data again."""
    # Check first that a new copy is possible: the disk has space, and each partition a leader.
    led, seen = await leaders(client), await balance.ask_all(client)
    if broker in seen and (seen[broker].available_bytes or 0) < 0:
        raise Failed(f"the disk of broker {broker} is full; nothing was deleted")
    for topic, number in sorted(damaged):
        if led.get((topic, number), -1) < 0:
            text = f"{topic}-{number} has no leader, so there is nothing to copy"
            raise Failed(text, "see docs/operate/recovery.md")
    names = ", ".join([f"{topic}-{number}" for topic, number in sorted(damaged)])
    note(f"quorate: if this command is killed, check that broker {broker} still has {names}")
    others = {
        partition: [node for node in damaged[partition] if node != broker] for partition in damaged
    }
    try:
        await moving.reassign(client, others)
        left = await moving.wait(client, set(damaged), wait_s)
    finally:
        # Restore the assignment even after a failure or Ctrl-C, so that no partition is left with
        # fewer replicas.
        await moving.reassign(client, damaged)
    if left:
        text = f"{len(left)} offline replicas could not be removed after {wait_s:g} s"
        raise TimedOut(text, "run this again when the other brokers are running")


async def _hand_over_vote(
    client: Client, broker: int, there: moving.ClusterLayout, candidates: Collection[int]
) -> None:
    """If `broker` is a voter of the metadata quorum, replace it with one of the brokers in
    `candidates`.

    The new voter is added before the old one is removed, and only if the number of voters is odd.
    So a command that is repeated after an interruption does not add a second new voter.
    """
    present = quorum.voters(await quorum.describe(client))
    if broker not in present:
        return
    live = {
        node: BrokerLocation(each.host, each.rack)
        for node, each in there.nodes.items()
        if each.is_live and node != broker
    }
    successor = choose_voter(present, live, live.keys() & candidates)
    if successor is not None and len(present) % 2:
        note(f"quorate: broker {successor} gets the vote of broker {broker}")
        await voters.change(client, successor, vote=True)
    await voters.change(client, broker, vote=False)
