"""Views of work in progress: open transactions and partition reassignments."""

from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.visit import Visit
from cli.servers.web.logins import WebUser
from metadata.cluster.decisions.balance import TopicAndPartition
from partitions.clients.kafka import Client, topics, transactions
from partitions.clients.kafka.transactions import OPEN, DescribedTransaction
from partitions.clients.tools.admin.connecting import silent
from partitions.clients.tools.admin.reassignments import progress
from partitions.clients.tools.admin.reassignments.moving import pending_operations
from partitions.protocol import wire

PARTITIONS_SHOWN: Final = 100
RATE_S: Final = 5.0
"""To compute how fast a reassignment copies data, its progress is compared with an earlier sample
that is at least this many seconds old, if there is one."""
RATE_MAX_S: Final = 60.0
"""An older sample says nothing about the present rate."""

routes = ConsoleRoutes()
_samples: Final = WeakKeyDictionary[
    WebUser, tuple[progress.MoveSample | None, progress.MoveSample]
]()


@routes.page("/transactions", "transactions.html")
async def open_transactions(visit: Visit) -> Data:
    """List open transactions, oldest first. The flag `all` adds the idle transactional ids."""
    states = () if visit.flag("all") else OPEN
    found, missing = await visit.shared(("txns", states), partial(_listed, visit.client, states))
    now_ms = visit.client.network.wall_ms()

    def open_ms(each: DescribedTransaction) -> int | None:
        return None if each.started_ms is None else max(0, now_ms - each.started_ms)

    page = visit.paged(
        forms.searched(visit, found, _names),
        keys={"open_ms": open_ms, "partition_count": lambda each: len(each.partitions)},
    )
    rows = [
        {
            "transactional_id": each.transactional_id,
            "identity": _identity(each),
            "state": each.state,
            "producer_id": str(each.producer_id),
            "coordinator": each.coordinator,
            "open_ms": open_ms(each),
            "timeout_ms": each.timeout_ms if each.timeout_ms >= 0 else None,
            "partition_count": len(each.partitions),
            "partitions": [partition._asdict() for partition in each.partitions[:PARTITIONS_SHOWN]],
        }
        for each in page.rows
    ]
    return {"transactions": forms.with_rows(page, rows), "missing": missing}


def _names(transaction: DescribedTransaction) -> str:
    return " ".join([transaction.transactional_id, *{x.topic for x in transaction.partitions}])


def _identity(transaction: DescribedTransaction) -> str:
    """Return what tells a transaction from the others of its transactional id."""
    return f"{transaction.producer_id} {transaction.producer_epoch} {transaction.started_ms}"


async def _listed(
    client: Client, states: tuple[str, ...]
) -> tuple[list[DescribedTransaction], list[str]]:
    brokers = await client.brokers()
    answers = await transactions.list_transactions(client, brokers, states)
    found = [each for some in answers.values() if isinstance(some, list) for each in some]
    found.sort(key=lambda x: (x.started_ms is None, x.started_ms, x.transactional_id))
    return found, [each.reason for each in silent(brokers, answers)]


@routes.action("/transactions/{name}/abort", confirm="name")
async def abort(visit: Visit, name: str) -> Done:
    """Abort the open transaction of a transactional id, which fences its producer."""
    brokers = await visit.client.brokers()
    found = (await transactions.describe(visit.client, brokers, [name]))[name]
    if not isinstance(found, DescribedTransaction):
        for error in found.values():
            raise error
    ended = f"this transaction of {name} has already ended"
    if not isinstance(found, DescribedTransaction) or found.state != transactions.ONGOING:
        raise ViewRefused(f"Nothing was changed: {ended}.", 409)
    forms.require_shown(visit, _identity(found), f"{ended}, and another one is open")
    await transactions.fence_producer(visit.client, found)
    return Done(f"The transaction of {name} is aborted.", url("/transactions"))


@routes.page("/reassignments", "reassignments.html")
async def reassignments(visit: Visit) -> Data:
    """List the ongoing reassignments with their progress.

    Those of topics that the user may not describe are only counted. Apache Kafka even names them.
    """
    moving = await visit.shared(("moving",), partial(topics.reassignments, visit.client))
    allowed = {topic.name for topic in (await visit.metadata()).topics}
    known = [partition for partition in moving if partition.topic in allowed]
    known.sort(key=lambda partition: (partition.topic.startswith("__"), partition))
    partitions, hidden = forms.searched(visit, known, lambda x: x.topic), len(moving) - len(known)
    if not partitions:
        return {"reassignments": visit.paged(partitions), "hidden": hidden}
    adding: dict[TopicAndPartition, list[int]] = {
        x: list(moving[x].adding_replicas) for x in partitions
    }
    now = await visit.shared(("copied", *adding), partial(progress.sample, visit.client, adding))
    older, newer = _samples.get(visit.user, (None, None))
    if newer is None or now.at_s - newer.at_s > RATE_MAX_S:
        older, newer = None, now
    elif now.at_s - newer.at_s >= RATE_S:
        older, newer = newer, now
    _samples[visit.user] = older, newer
    operations = await visit.shared(("operations",), partial(pending_operations, visit.client))
    problems = {(each.topic, each.partition): each.problem for each in operations}
    rows = [_move(x, moving[x], older or newer, now, problems.get(x) or None) for x in partitions]
    return {"reassignments": visit.paged(rows, keys={"progress": _share_copied}), "hidden": hidden}


def _share_copied(row: Data) -> float | None:
    copied, left = row["bytes_copied"], row["bytes_left"]
    return None if left is None else copied / (copied + left) if left else 1.0


def _move(
    partition: TopicAndPartition,
    part: wire.list_partition_reassignments.OngoingPartitionReassignment,
    before: progress.MoveSample,
    now: progress.MoveSample,
    problem: str | None,
) -> Data:
    pace = progress.pace(before if partition in before.left else None, now, [partition])
    problem = problem or progress.falling_behind(before, now, partition)
    return {
        "topic": partition[0],
        "partition": partition[1],
        "replicas": list(part.replicas),
        "adding": list(part.adding_replicas),
        "removing": list(part.removing_replicas),
        "bytes_copied": now.copied.get(partition),
        "bytes_left": now.left.get(partition),
        "bytes_per_s": pace.bytes_per_s if partition in now.left else None,
        "seconds_left": pace.seconds_left if partition in now.left and not problem else None,
        "problem": problem,
    }
