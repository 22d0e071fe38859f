"""Reads and copies which partitions consumer groups read from their start without a commit.

Apache Kafka and releases before 0.14.0 lack both requests, and count as having no such partitions.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import CoordinatorDestination
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.partition_masks import encode_mask, mask_of, partitions_in
from raftlog.addresses import Address
from raftlog.time_slices import slices

type GroupStarts = dict[str, list[int]]
"""For each topic that a group has begun to read, the partitions that it reads from their start."""

GROUPS_PER_REQUEST: Final = 1000
TOPICS_PER_REQUEST: Final = 100


async def of_all(client: Client, groups: Iterable[str]) -> dict[str, GroupStarts | ClientError]:
    """Return the starts of these groups, with many groups in each request."""

    async def ask(coordinator: Address, names: list[str]) -> dict[str, GroupStarts | ClientError]:
        found: dict[str, GroupStarts | ClientError] = {}
        for some in slices(names, GROUPS_PER_REQUEST):
            request = wire.describe_group_starts.DescribeGroupStartsRequest(group_ids=some)
            response = await client.send(coordinator, request)
            found |= {each.group_id: _of_group(each, coordinator) for each in response.groups}
        return found

    return {
        name: {} if isinstance(own, ClientError) and _is_lacking(own) else own
        for name, own in (await client.per_coordinator(groups, ask)).items()
    }


def _of_group(
    group: wire.describe_group_starts.DescribedGroupStarts, coordinator: Address
) -> GroupStarts | ClientError:
    if group.error_code:
        api = wire.ApiKey.DESCRIBE_GROUP_STARTS
        return ClientError.of(group.error_code, address=coordinator, api=api)
    return {each.name: partitions_in(int.from_bytes(each.from_start)) for each in group.topics}


async def copy(client: Client, group: str, starts: Mapping[str, Collection[int]]) -> None:
    """Set a group's starts in topics that are being filled from another cluster."""
    schema = wire.import_group_starts
    try:
        for some in slices(sorted(starts), TOPICS_PER_REQUEST):
            topics = [
                schema.ImportedTopicStart(name=name, from_start=encode_mask(mask_of(starts[name])))
                for name in some
            ]
            request = schema.ImportGroupStartsRequest(group_id=group, topics=topics)
            await client.request(CoordinatorDestination(group), request, idempotent=True)
    except ClientError as error:
        if not _is_lacking(error):
            raise


def _is_lacking(error: ClientError) -> bool:
    return error.code is ErrorCode.UNSUPPORTED_VERSION
