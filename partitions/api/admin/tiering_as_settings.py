"""Serves the requests about tiered storage (see the module `tiering`) in the form that the
command-line tools of earlier releases send: disguised as settings, with the resource type `STORED`.

DescribeConfigs with one such resource names a folder of the object store. The folder "" lists the
folders of clusters, and a cluster's folder lists its topics. For a topic, the request's keys name
partitions. Each value then summarizes the partition's manifest (the list of its uploaded segments)
as JSON, or is null if there is none.

IncrementalAlterConfigs with this resource type restarts stopped uploads. It names a topic, and each
of its settings has a partition and the id that the leader reported when it stopped uploading that
partition.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Final

from metadata.settings import ConfigSource
from metadata.settings.tiering import REMOTE_STATE
from partitions.api.admin import tiering
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, RequestContext
from partitions.api.framework.gather import Gather
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, topic_resource
from partitions.wire import describe_configs as schema
from partitions.wire import describe_stored_topic, list_stored_folders, resume_tiering

STORED: Final = 100
"""In DescribeConfigs and IncrementalAlterConfigs, this `resource_type` stands for the object store
of tiered storage. It is quorate's own, and cannot collide with Kafka's types, which are powers of
two."""
_NUMBER = re.compile(r"0|[1-9][0-9]{0,8}")


class _Translation(Gather[schema.DescribeConfigsResponse]):
    """Awaits a ListStoredFolders or DescribeStoredTopic response, and turns it into settings."""

    typed: (
        list_stored_folders.ListStoredFoldersResponse
        | describe_stored_topic.DescribeStoredTopicResponse
    )
    keys: Sequence[str] = ()

    def finish(self, body: schema.DescribeConfigsResponse) -> schema.DescribeConfigsResponse:
        (result,), typed = body.results, self.typed
        result.error_code, result.error_message = typed.error_code, typed.error_message
        if typed.error_code not in (ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT):
            result.error_code = ErrorCode.INVALID_CONFIG.value
        if isinstance(typed, list_stored_folders.ListStoredFoldersResponse):
            result.configs = [_entry(name, None) for name in typed.folders]
        else:
            found = {str(each.partition): _as_json(each) for each in typed.partitions}
            result.configs = [_entry(key, found.get(key)) for key in self.keys]
        return body


def describe(
    services: AdminServices, context: RequestContext, resource: schema.DescribeConfigsResource
) -> Answer[schema.DescribeConfigsResponse]:
    """Serve a DescribeConfigs request with which a command-line tool of an earlier release lists a
    folder of tiered storage's object store, or describes a topic that is stored there. Newer tools
    send ListStoredFolders or DescribeStoredTopic instead."""
    folder, gather = resource.resource_name, _Translation()
    if "/" in folder:
        gather.keys = resource.configuration_keys or ()
        numbers = [int(key) if _NUMBER.fullmatch(key) else -1 for key in gather.keys]
        request = describe_stored_topic.DescribeStoredTopicRequest(
            folder=folder, partitions=numbers
        )
        gather.typed = tiering.read_manifests(services, context, request, gather)
    else:
        gather.typed = tiering.read_folders(services, context, folder, gather)
    result = schema.DescribeConfigsResult(resource_type=STORED, resource_name=folder)
    body = schema.DescribeConfigsResponse(results=[result])
    return gather.start(body, services.timeouts, context.received_us + tiering.TIMEOUT_US)


def resume(
    services: AdminServices,
    context: RequestContext,
    topic: str,
    stops: Sequence[tuple[str, str]],
    validate_only: bool,
) -> None:
    """Restart the stopped uploads of some of a topic's partitions to the object store, for an
    IncrementalAlterConfigs request that stands for ResumeTiering.

    Each pair in `stops` is a partition number, and the id that the leader reported when it stopped
    uploading that partition.
    """
    services.access.require(context, Operation.DELETE, topic_resource(topic))
    if validate_only or not all(_NUMBER.fullmatch(number) for number, _ in stops):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "to resume tiering, each name must be a partition number, and validate_only false",
        )
    for number, stop_id in stops:
        request = resume_tiering.ResumeTieringRequest(
            topic=topic, partition=int(number), stop_id=stop_id
        )
        tiering.resume(services, context, request)


def states(services: AdminServices, topic: str) -> Mapping[str, str]:
    """Return the state of tiered storage for each of the topic's partitions that this broker leads.

    Each state has the form of a setting for DescribeConfigs: the name ends with the partition
    number, and the value is JSON.
    """
    led = services.configs.tiers(tiering.known_topic(services, topic))
    return {f"{REMOTE_STATE}.{number}": json.dumps(led[number]._asdict()) for number in led}


def _as_json(stored: describe_stored_topic.StoredPartition) -> str:
    if stored.problem is not None:
        return json.dumps({"problem": stored.problem})
    summary = {
        "topic": stored.topic,
        "partitions": stored.partition_count,
        "settings": {each.name: each.value for each in stored.settings},
        "start": stored.start,
        "end": stored.end,
        "newest_ms": None if stored.newest_time < 0 else stored.newest_time,
    }
    return json.dumps(summary)


def _entry(name: str, value: str | None) -> schema.DescribeConfigsResourceResult:
    return schema.DescribeConfigsResourceResult(
        name=name,
        value=value,
        read_only=True,
        config_source=int(ConfigSource.DEFAULT),
        is_sensitive=False,
        config_type=0,
        documentation=None,
        synonyms=[],
    )
