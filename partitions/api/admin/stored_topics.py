"""What the cluster's object store holds, for `quorate topic restore`, which needs no key to it.

The question is DescribeConfigs with one resource of the type STORED, whose name is a folder below
the cluster's URL. The entries of "" are the folders of clusters, and those of a cluster its topics.
Of a topic, the request's keys name partitions, and each value sums up a manifest as JSON; it is
null if there is none. No other object is ever read.

`quorate topic resume` sends IncrementalAlterConfigs with the same type to a leader. The resource's
name is then a topic, and each entry has a partition and the id of its stop.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from functools import partial
from typing import Final

from metadata.settings import ConfigSource
from metadata.settings.tiering import TOPIC_FOLDER, URL
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, RequestContext, guarded
from partitions.api.framework.gather import Gather
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation, topic_resource
from partitions.storage.remote.calls import run
from partitions.storage.remote.manifest import BadManifest, Manifest, Page, newest_head
from partitions.storage.remote.store import ObjectMissing, StoreError, is_key
from partitions.wire import describe_configs as schema

STORED: Final = 100
"""Kafka's types of resources are powers of two."""
PARTITIONS_MAX: Final = 32
"""In one request."""
FOLDERS_MAX: Final = 50_000
TIMEOUT_US: Final = 20_000_000
_NUMBER = re.compile(r"0|[1-9][0-9]{0,8}")
_Gather = Gather[schema.DescribeConfigsResponse]


def describe(
    services: AdminServices, context: RequestContext, resource: schema.DescribeConfigsResource
) -> Answer[schema.DescribeConfigsResponse]:
    """The right is that of a restore: the store may have the topics of other clusters."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    folder, numbers = resource.resource_name, resource.configuration_keys or []
    store = services.configs.stored()
    if store is None:
        text = f"the cluster has no object store: set {URL} for all brokers"
        raise KafkaError(ErrorCode.INVALID_CONFIG, text)
    result = schema.DescribeConfigsResult(
        error_code=ErrorCode.REQUEST_TIMED_OUT.value,
        error_message="the object store did not respond in time",
        resource_type=STORED,
        resource_name=folder,
        configs=[],
    )
    gather = _Gather()
    if re.fullmatch(TOPIC_FOLDER, folder) and _are_partitions(numbers):
        for _ in numbers:
            gather.expect()
        for number in numbers:
            told = guarded(context, partial(_summed_up, gather, result, number, len(numbers)))
            run(newest_head(store, f"{folder}/{number}"), told)
    elif not folder or (is_key(folder) and "/" not in folder):
        gather.expect()
        store.folders(folder, guarded(context, partial(_listed, gather, result)))
    else:
        text = f"name a cluster's folder, or a topic's with 1 to {PARTITIONS_MAX} partitions"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    body = schema.DescribeConfigsResponse(results=[result])
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def resume(
    services: AdminServices,
    context: RequestContext,
    topic: str,
    stops: Sequence[tuple[str, str]],
    validate_only: bool,
) -> None:
    """It deletes records, so it takes the right of DeleteRecords."""
    services.access.require(context, Operation.DELETE, topic_resource(topic))
    if validate_only or not all(_NUMBER.fullmatch(number) for number, _ in stops):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "name partitions, and do not only validate")
    for number, stop_id in stops:
        if not services.configs.resume_tiering(topic, int(number), stop_id):
            text = f"partition {number} has another leader now, or other objects: look again"
            raise KafkaError(ErrorCode.INVALID_CONFIG, text)
        subject = f"stored:{topic} {number}"
        services.access.audit.changed(context, [(subject, ErrorCode.NONE.name)])


def _are_partitions(numbers: Sequence[str]) -> bool:
    return 0 < len(numbers) <= PARTITIONS_MAX and all(map(_NUMBER.fullmatch, numbers))


def _listed(
    gather: _Gather, result: schema.DescribeConfigsResult, names: tuple[str, ...] | StoreError
) -> None:
    if isinstance(names, StoreError):
        _end(result, str(names))
    elif len(names) > FOLDERS_MAX:
        _end(result, f"there are more than {FOLDERS_MAX} folders: name that of the topic")
    else:
        result.configs = [_entry(name, None) for name in names]
        _end(result, None)
    gather.arrived()


def _summed_up(
    gather: _Gather,
    result: schema.DescribeConfigsResult,
    number: str,
    count: int,
    head: tuple[Manifest, Page] | StoreError,
) -> None:
    if isinstance(head, ObjectMissing):
        result.configs = [*result.configs, _entry(number, None)]
    elif isinstance(head, BadManifest):
        result.configs = [*result.configs, _entry(number, json.dumps({"problem": str(head)}))]
    elif isinstance(head, StoreError):
        _end(result, str(head))
    else:
        manifest, page = head
        last = page.segments[-1] if page.segments else page.previous
        summary = {
            "topic": manifest.topic,
            "partitions": manifest.partitions,
            "settings": manifest.settings,
            "start": manifest.log_start,
            "end": manifest.end,
            "newest_ms": None if last is None else last.max_timestamp,
        }
        result.configs = [*result.configs, _entry(number, json.dumps(summary))]
    if len(result.configs) == count:
        _end(result, None)
    gather.arrived()


def _end(result: schema.DescribeConfigsResult, problem: str | None) -> None:
    result.error_code = (ErrorCode.INVALID_CONFIG if problem else ErrorCode.NONE).value
    result.error_message = problem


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
