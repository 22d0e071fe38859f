"""Requests the controller to decommission, replace or re-replicate a broker, and watches it.

The request is stored as a pending operation, so the controller continues if the command exits.
"""

from collections.abc import Sequence
from typing import NamedTuple, TypedDict

from metadata.cluster.decisions.balance import TopicAndPartition
from metadata.cluster.reconciling.listing import MOVE, SPACE, STOP, command_of
from metadata.cluster.reconciling.problems import Cause
from metadata.input.partition_names import HIDDEN
from partitions.clients.kafka import Client, ClientError, pending_operations
from partitions.clients.tools.admin.reassignments import lost_replicas, moving
from partitions.clients.tools.admin.reassignments.progress import ProgressNotes
from partitions.clients.tools.admin.topic_partitions import PartitionSelection, existing
from partitions.clients.tools.errors import Failed, NotFound, TimedOut
from partitions.protocol.wire import list_wishes

DECOMMISSION, REPLACE, RE_REPLICATE = "decommission", "replace", "refill"
"""The kinds of pending operations, as requests and JSON output name them."""
COUNTING_S = 3.0
"""A command waits at least this many seconds, even with a shorter `--wait`, for the controller
to count the partitions that an operation must move. If there are none, the command can report
success."""
HOPELESS_S = 5.0
"""A command that copies a broker's lost replicas back to it gives up when all remaining partitions
have lacked a Raft majority for this many seconds."""
_NO_COPY = (
    "`quorate cluster recover` forces a partition that has a replica left. Of one that has none, "
    "`quorate topic restore` brings back what was tiered, and `quorate topic delete` gives up its "
    "topic"
)
_ENDS = {
    STOP: "its reservation for stopping ends when it has restarted, or after two minutes",
    SPACE: "its row ends when its disk has space again",
    MOVE: "`quorate topic reassign TOPIC --cancel` ends its move",
}
"""`quorate cluster operations list` also shows some things that cannot be cancelled, such as a
broker's reservation for stopping. This maps each of those kinds to a text for a user who tries,
which says how it ends instead."""


class Outcome(NamedTuple):
    """The result of waiting for a broker's decommissioning, replacement or re-replication: the
    partitions that are not finished, and any failure."""

    left: set[TopicAndPartition]
    failure: Failed | None = None


class PendingOperationRow(TypedDict):
    """One row of `quorate cluster operations list`: an operation that the controller is carrying
    out for a broker or a partition, such as a decommissioning."""

    kind: str
    broker: int | None
    topic: str | None
    partition: int | None
    brokers: list[int]
    state: str
    partitions_left: int | None
    problem: str | None


async def rows(client: Client) -> list[PendingOperationRow]:
    """List the controller's long-running operations, such as decommissioning a broker, as rows to
    print. A finished replacement of a broker is left out, because that broker no longer exists."""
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
        for each in await pending_operations.listed(client)
        if not (each.kind == REPLACE and each.is_done)
    ]


async def cancel(
    client: Client, subject: int | TopicAndPartition, *, dry_run: bool
) -> list[PendingOperationRow]:
    """Cancel the controller's long-running operations, such as a decommissioning, for `subject`: a
    broker id or a partition. Return them as rows to print, or raise NotFound if there are none."""
    own = [x for x in await rows(client) if subject in (x["broker"], (x["topic"], x["partition"]))]
    found = [
        row for row in own if row["kind"] in (DECOMMISSION, REPLACE, RE_REPLICATE, moving.REPLICAS)
    ]
    if not found:
        if not isinstance(subject, int):
            await existing(client, [PartitionSelection(subject[0], (subject[1],))])
        name = f"broker {subject}" if isinstance(subject, int) else f"{subject[0]}-{subject[1]}"
        advice = _ENDS[own[0]["kind"]] if own else "see `quorate cluster operations list`"
        raise NotFound(f"there is no pending operation for {name}", advice)
    if dry_run:
        return found
    if isinstance(subject, int):
        await pending_operations.cancel(client, subject)
    else:
        await pending_operations.cancel(client, topic=subject[0], partition=subject[1])
    return found


async def of_brokers(client: Client) -> dict[int, str]:
    """Map each broker that is being decommissioned, replaced or re-replicated to the
    `quorate broker` command line that requests this operation."""
    return {
        each.broker_id: f"quorate broker {command_of(each.kind)} {each.broker_id:d}"
        + "".join(f" --with {node:d}" for node in each.brokers)
        for each in await moving.pending_operations(client)
        if each.kind in (DECOMMISSION, REPLACE, RE_REPLICATE)
    }


async def is_pending(
    client: Client, kind: str, broker: int, successors: Sequence[int] = ()
) -> bool:
    """Return whether the controller already lists an operation of this `kind`, such as a
    decommissioning, for `broker`. For a replacement, the new brokers must equal `successors`."""
    wanted = kind, broker, list(successors)
    return any(
        (x.kind, x.broker_id, list(x.brokers)) == wanted
        for x in await moving.pending_operations(client)
    )


async def fulfil(
    client: Client, kind: str, broker: int, wait_s: float, successor: int = -1
) -> Outcome:
    """Decommission, replace or re-replicate a broker, as `kind` says, and wait until that is done
    or `wait_s` have passed."""
    partitions = (await moving.layout(client)).held_by(broker)
    await pending_operations.request(client, kind, broker, successor)
    operation, is_hopeless = await _watch(client, kind, broker, partitions, wait_s)
    if operation is not None and operation.is_done:
        return Outcome(set())
    left = await _left(client, kind, broker, partitions, must_know=operation is None)
    if operation is None:
        text = f"`broker {command_of(kind)} {broker}` was cancelled, or replaced by a reassignment"
        return Outcome(left, Failed(text) if left or kind != RE_REPLICATE else None)
    advice = (
        f"the controller goes on, unless you run `quorate cluster operations cancel {broker:d}`"
    )
    if is_hopeless:
        advice = f"{_NO_COPY}. Meanwhile {advice}"
        return Outcome(left, Failed(f"there is nothing to copy for {operation.problem}", advice))
    if way_out := lost_replicas.advice(broker, await moving.layout(client)):
        advice = f"{way_out}. Meanwhile {advice}"
    text = f"broker {broker} is not done after {wait_s:g} s"
    if left:
        text = (
            f"{len(left)} of {len(partitions | left)} partitions have not moved after {wait_s:g} s"
        )
    return Outcome(
        left, TimedOut(f"{text}: {operation.problem}" if operation.problem else text, advice)
    )


async def _watch(
    client: Client, kind: str, broker: int, partitions: set[TopicAndPartition], wait_s: float
) -> tuple[list_wishes.PendingOperation | None, bool]:
    """Poll the controller until a broker's decommissioning, replacement or re-replication is done
    or hopeless, or until `wait_s` have passed.

    Return the operation's last state, or None if it is no longer listed, and whether it is
    hopeless. That means a re-replication whose remaining partitions have all lacked a Raft majority
    for HOPELESS_S.
    """
    now_s, notes = client.network.now_s, ProgressNotes(client, partitions)
    began_s = hopeful_s = now_s()
    kinds = (RE_REPLICATE,) if kind == RE_REPLICATE else (DECOMMISSION, REPLACE)
    while True:
        try:
            listed = await pending_operations.listed(client)
            operation = next((x for x in listed if x.broker_id == broker and x.kind in kinds), None)
            if operation is None:
                return None, False
            if operation.partitions_left >= 0:
                adding = await moving.adding(client, partitions)
                await notes.tell(operation.partitions_left, adding, operation.problem)
        except ClientError as error:
            if not error.retriable or now_s() >= began_s + wait_s:
                raise
        else:
            is_stuck = operation.partitions_left == operation.partitions_stuck
            lacks_majority = Cause(operation.cause) is Cause.NO_MAJORITY
            if not (kind == RE_REPLICATE and is_stuck and lacks_majority):
                hopeful_s = now_s()
            is_hopeless = now_s() >= hopeful_s + HOPELESS_S
            patience_s = wait_s if operation.partitions_left > 0 else max(wait_s, COUNTING_S)
            if operation.is_done or is_hopeless or now_s() >= began_s + patience_s:
                return operation, is_hopeless
        await client.network.sleep(moving.LOOK_S)


async def _left(
    client: Client, kind: str, broker: int, partitions: set[TopicAndPartition], *, must_know: bool
) -> set[TopicAndPartition]:
    """Return the partitions that an operation on `broker` has not finished: those still to be moved
    off it, or for a re-replication those still to be copied back to it.

    If the broker does not respond during a re-replication, all its `partitions` count as
    unfinished. With `must_know`, the failure is raised instead.
    """
    there = await moving.layout(client)
    if kind != RE_REPLICATE:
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
