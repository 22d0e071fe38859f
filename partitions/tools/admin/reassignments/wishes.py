"""States a wish for a broker, and watches the controller meet it. Nothing depends on the watch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from metadata.cluster.decisions.balance import TopicAndPartition
from metadata.cluster.reconciling.listing import MOVE, SPACE, STOP
from metadata.cluster.reconciling.problems import Cause, problem_of_earlier_release
from metadata.input.partition_names import HIDDEN
from partitions.client import Client, ClientError, wishes
from partitions.client.errors import unless_lacking
from partitions.tools.admin.reassignments import lost_replicas, moving, without_wishes
from partitions.tools.admin.reassignments.progress import ProgressNotes
from partitions.tools.admin.topic_partitions import PartitionSelection, existing
from partitions.tools.errors import Failed, NotFound, TimedOut
from partitions.tools.notices import note
from partitions.wire import list_wishes

DECOMMISSION, REPLACE, REFILL = "decommission", "replace", "refill"
COUNTING_S = 3.0
"""However short the wait is, the controller gets so long to find that nothing has to move."""
HOPELESS_S = 5.0
"""A refill fails when all that is left has had no majority for so long."""
_NO_COPY = (
    "`quorate cluster recover` forces a partition that has a replica left. Of one that has none, "
    "`quorate topic restore` brings back what was tiered; --recreate-lost begins any other again, "
    "and `quorate topic delete` gives up its topic"
)
_ENDS = {
    STOP: "its reservation for stopping ends when it has restarted, or after two minutes",
    SPACE: "its row ends when its disk has space again",
    MOVE: "`quorate topic reassign TOPIC --cancel` ends its move",
}
"""How the rows end that are no wishes."""


class Outcome(NamedTuple):
    """How a watch has ended."""

    left: set[TopicAndPartition]
    failure: Failed | None = None


async def rows(client: Client) -> list[dict[str, Any]]:
    """The wishes that matter to an operator. A replaced broker is gone, so it has no row."""
    return [
        {
            "kind": each.kind,
            "broker": None if each.topic else each.broker_id,
            "topic": each.topic or None,
            "partition": each.partition if each.topic not in ("", HIDDEN) else None,
            "brokers": list(each.brokers),
            "state": "done" if each.is_done else "stuck" if each.problem else "working",
            "partitions_left": None if each.partitions_left < 0 else each.partitions_left,
            "problem": each.problem or None,
        }
        for each in await wishes.listed(client)
        if not (each.kind == REPLACE and each.is_done)
    ]


async def cancel(
    client: Client, subject: int | TopicAndPartition, *, dry_run: bool
) -> list[dict[str, Any]]:
    """Take back the wishes for a broker or a partition, and return their rows."""
    own = [x for x in await rows(client) if subject in (x["broker"], (x["topic"], x["partition"]))]
    found = [row for row in own if row["kind"] in (DECOMMISSION, REPLACE, REFILL, moving.REPLICAS)]
    if not found:
        if not isinstance(subject, int):
            await existing(client, [PartitionSelection(subject[0], (subject[1],))])
        name = f"broker {subject}" if isinstance(subject, int) else f"{subject[0]}-{subject[1]}"
        advice = _ENDS[own[0]["kind"]] if own else "see `quorate cluster wishes list`"
        raise NotFound(f"there is no wish for {name}", advice)
    if dry_run:
        return found
    if isinstance(subject, int):
        await wishes.cancel(client, subject)
    else:
        await wishes.cancel(client, topic=subject[0], partition=subject[1])
    return found


async def of_brokers(client: Client) -> dict[int, str]:
    """Return the command that has stated each broker's wish."""
    return {
        each.broker_id: f"quorate broker {each.kind} {each.broker_id:d}"
        + "".join(f" --with {node:d}" for node in each.brokers)
        for each in await moving.wishes(client)
        if each.kind in (DECOMMISSION, REPLACE, REFILL)
    }


async def is_stated(client: Client, kind: str, broker: int, successors: Sequence[int] = ()) -> bool:
    """Has the controller this very wish already?"""
    wanted = kind, broker, list(successors)
    return any(
        (x.kind, x.broker_id, list(x.brokers)) == wanted for x in await moving.wishes(client)
    )


async def fulfil(
    client: Client, kind: str, broker: int, wait_s: float, successor: int = -1
) -> Outcome:
    """State the wish, and wait until it is met or `wait_s` have passed."""
    # A refill needs the reports of the broker and of all leaders; the others need the controller.
    if not (kind == REFILL and await without_wishes.has_earlier_brokers(client)):
        outcome = await unless_lacking(_by_controller(client, kind, broker, wait_s, successor))
        if outcome is not None:
            return outcome
    note("quorate: some brokers run an earlier release, so this command takes the steps itself")
    if kind == REFILL:
        left = await without_wishes.refill(client, broker, wait_s)
    elif kind == REPLACE:
        left = await without_wishes.replace(client, broker, successor, wait_s)
    else:
        left = await without_wishes.decommission(client, broker, wait_s)
    text = f"{len(left)} partitions have not moved after {wait_s:g} s"
    return Outcome(left, TimedOut(text, "they keep moving; run this again") if left else None)


async def _by_controller(
    client: Client, kind: str, broker: int, wait_s: float, successor: int
) -> Outcome:
    partitions = (await moving.layout(client)).held_by(broker)
    await wishes.state(client, kind, broker, successor)
    wish, is_hopeless = await _watch(client, kind, broker, partitions, wait_s)
    if wish is not None and wish.is_done:
        return Outcome(set())
    left = await _left(client, kind, broker, partitions, must_know=wish is None)
    if wish is None:
        text = f"the wish to {kind} broker {broker} was taken back, or replaced by a reassignment"
        return Outcome(left, Failed(text) if left or kind != REFILL else None)
    advice = f"the controller goes on, unless you run `quorate cluster wishes cancel {broker:d}`"
    if is_hopeless:
        advice = f"{_NO_COPY}. Meanwhile {advice}"
        return Outcome(left, Failed(f"there is nothing to copy for {wish.problem}", advice))
    if way_out := lost_replicas.advice(broker, await moving.layout(client)):
        advice = f"{way_out}. Meanwhile {advice}"
    text = f"broker {broker} is not done after {wait_s:g} s"
    if left:
        text = (
            f"{len(left)} of {len(partitions | left)} partitions have not moved after {wait_s:g} s"
        )
    return Outcome(left, TimedOut(f"{text}: {wish.problem}" if wish.problem else text, advice))


async def _watch(
    client: Client, kind: str, broker: int, partitions: set[TopicAndPartition], wait_s: float
) -> tuple[list_wishes.Wish | None, bool]:
    """The wish as it was last seen, or None if it has ended; and whether waiting is hopeless."""
    now_s, notes = client.network.now_s, ProgressNotes(client, partitions)
    began_s = hopeful_s = now_s()
    kinds = (REFILL,) if kind == REFILL else (DECOMMISSION, REPLACE)
    while True:
        try:
            listed = await wishes.listed(client)
            wish = next((x for x in listed if x.broker_id == broker and x.kind in kinds), None)
            if wish is None:
                return None, False
            if wish.partitions_left >= 0:
                adding = await moving.adding(client, partitions)
                await notes.tell(wish.partitions_left, adding, wish.problem)
        except ClientError as error:
            if not error.retriable or now_s() >= began_s + wait_s:
                raise
        else:
            is_stuck = wish.partitions_left == wish.partitions_stuck
            if not (kind == REFILL and is_stuck and _cause(wish) is Cause.NO_MAJORITY):
                hopeful_s = now_s()
            is_hopeless = now_s() >= hopeful_s + HOPELESS_S
            patience_s = wait_s if wish.partitions_left > 0 else max(wait_s, COUNTING_S)
            if wish.is_done or is_hopeless or now_s() >= began_s + patience_s:
                return wish, is_hopeless
        await client.network.sleep(moving.LOOK_S)


def _cause(wish: list_wishes.Wish) -> Cause:
    if wish.cause:
        return Cause(wish.cause)
    return problem_of_earlier_release(wish.problem, names_partition=False).cause


async def _left(
    client: Client, kind: str, broker: int, partitions: set[TopicAndPartition], *, must_know: bool
) -> set[TopicAndPartition]:
    """The partitions that have yet to leave the broker, or to come back to it."""
    there = await moving.layout(client)
    if kind != REFILL:
        return there.held_by(broker)
    assigned = {
        partition for partition in partitions if broker in there.replicas.get(partition, ())
    }
    arriving = {
        at for at, nodes in (await moving.adding(client, partitions)).items() if broker in nodes
    }
    try:
        offline = await moving.replicas_on(client, broker)
    except Failed:
        if must_know:
            raise
        return assigned
    return arriving | {partition for partition in assigned if offline.get(partition, True)}
