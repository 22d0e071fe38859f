"""Validates or changes several declarations at the same time, as far as a quota allows."""

from collections.abc import Awaitable, Callable, Collection

from partitions.clients.kafka import Client, ClientError
from partitions.clients.tools.admin.connecting import for_each, required
from partitions.clients.tools.errors import Failed
from partitions.protocol.errors import ErrorCode


async def for_all[K, T](
    client: Client, items: Collection[K], work: Callable[[K], Awaitable[T]]
) -> dict[K, T]:
    """Call `work` concurrently for all items, and return the results, or raise the first failure.

    Apache Kafka refuses requests while `controller_mutation_rate` is used up, so concurrent ones
    use up each other's time for retries. The items that are left then go one at a time.
    """
    found = await for_each(client, items, work, until_error=True)
    done = required({item: x for item, x in found.items() if not _is_throttled(x)})
    left = [item for item in items if item not in done]
    done |= required(await for_each(client, left, work, at_once=1, until_error=True))
    return {item: done[item] for item in items}


def _is_throttled(result: object) -> bool:
    cause = result.__cause__ if isinstance(result, Failed) else None
    return isinstance(cause, ClientError) and cause.code is ErrorCode.THROTTLING_QUOTA_EXCEEDED
