"""Adds partitions to a topic without parting a key from its records unnoticed.

More partitions send most keys elsewhere. In a compacted topic, that takes the user's consent. A
delay topic grows with its target, since partition n delivers to partition n. The controller does
that by itself. The requests for delay topics remain for a controller before 0.14.0, and for the
delay topics that one has left behind.
"""

from collections.abc import Sequence

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import Client, TopicPartition, authorized, results, topics
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.kafka.offsets import EARLIEST, LATEST, list_offsets
from partitions.clients.tools.admin import delays
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.admin.delays import DelayTopic
from partitions.clients.tools.admin.topics import is_compacted
from partitions.clients.tools.errors import Denied, Failed


async def grow(client: Client, name: str, total: int, *, accepts_moved_keys: bool) -> list[str]:
    """Add partitions to a topic and its delay topics until they have `total`, and return their
    names. A repetition completes an interrupted call."""
    found = (await authorized.on_topics(client, [name])).described.get(name)
    present = len(found.partitions) if found else 0
    search = await unless_lacking(delays.search(client, [name])) if 0 < present <= total else None
    delay_topics = search.found if search else []
    behind = await delay_topics_behind(client, delay_topics, name, total)
    # A delay topic has usually grown with its target already.
    is_done = present == total and (behind or any(each.name == name for each in delay_topics))
    if not is_done:
        if 0 < present < total and not accepts_moved_keys:
            await require_no_moved_keys(client, name, present)
        with doing(f"adding partitions to topic {name!r}"):
            await topics.grow(client, name, total)
    for each in behind:
        try:
            with doing(f"adding partitions to the delay topic {each.name!r}"):
                await topics.grow(client, each.name, total)
        except Failed as error:
            raise error.adding(f"; {name} has grown, and a repetition grows the rest") from None
    return [name, *(each.name for each in behind)]


async def require_no_moved_keys(client: Client, name: str, count: int) -> None:
    """Raise Failed if the topic, which has `count` partitions, is known to be compacted and has
    records."""
    may_ask = await authorized.on_topic(client, name, AclOperation.DESCRIBE_CONFIGS)
    if not (may_ask and await is_compacted(client, name)):
        return
    partitions = [TopicPartition(name, number) for number in range(count)]
    starts = results(await list_offsets(client, dict.fromkeys(partitions, EARLIEST)))
    ends = results(await list_offsets(client, dict.fromkeys(partitions, LATEST)))
    if any(starts[each].offset < ends[each].offset for each in partitions):
        raise Failed(
            f"{name} is compacted and has records: with more partitions, most keys move, and their "
            "new values and tombstones never replace the old ones",
            "copy the records to a new topic, or consent with --accept-moved-keys of `quorate "
            "topic add-partitions` or `quorate apply`",
        )


async def delay_topics_behind(
    client: Client, delay_topics: Sequence[DelayTopic], name: str, total: int
) -> list[DelayTopic]:
    """Select the delay topics whose records end up in the topic `name`, and that have fewer than
    `total` partitions. Each comes after its target. Raises Denied if the user may not grow one."""
    by_target: dict[str, list[DelayTopic]] = {}
    for each in delay_topics:
        if not each.is_orphan:
            by_target.setdefault(each.target, []).append(each)
    chain = by_target.pop(name, [])
    for each in chain:
        chain.extend(by_target.pop(each.name, []))
    behind = [each for each in chain if each.partitions < total]
    for each in behind:
        if not await authorized.on_topic(client, each.name, AclOperation.ALTER):
            raise Denied(
                f"the delay topic {each.name} has to grow with {name}, which takes the permission "
                f"ALTER on the topic {each.name}"
            )
    return behind
