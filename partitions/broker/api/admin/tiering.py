"""Handles quorate's own requests about tiered storage: what the object store contains, which
cluster may write to it, and how far each partition is uploaded.

Thanks to ListStoredFolders and DescribeStoredTopic, `quorate topic restore` needs no credentials
for the object store. These two read only folder names and manifests (the lists of a partition's
uploaded segments), and never another object.
"""

import re
from functools import partial
from typing import Final

from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import OBJECT_STORE_OWNER, require_level
from metadata.cluster.settings.tiering import TOPIC_FOLDER, URL
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.controller_calls import fail
from partitions.broker.api.framework.gather import Gather
from partitions.broker.replicas.tier_state import PartitionTiers, TakeOver
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.broker.storage.remote.folders import OWNER_FOLDER
from partitions.broker.storage.remote.manifest import (
    BadManifest,
    ManifestPage,
    RemoteManifest,
    newest_head,
)
from partitions.object_stores.seam import (
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
    is_key,
)
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import (
    describe_stored_topic,
    describe_tiers,
    list_stored_folders,
    resume_tiering,
    take_over_object_store,
)
from raftlog.tasks import run

PARTITIONS_MAX: Final = 32
"""One DescribeStoredTopic request may name at most this many partitions."""
FOLDERS_MAX: Final = 50_000
TIMEOUT_US: Final = 20_000_000
_LATE: Final = "the object store did not respond in time"
_Folders = list_stored_folders.ListStoredFoldersResponse
_Stored = describe_stored_topic.DescribeStoredTopicResponse
_TakenOver = take_over_object_store.TakeOverObjectStoreResponse


def list_folders(
    services: AdminServices,
    context: RequestContext,
    request: list_stored_folders.ListStoredFoldersRequest,
) -> Answer[_Folders]:
    """Handle ListStoredFolders, which lists the clusters that have data in the object store of
    tiered storage, or the topics that one cluster has there."""
    gather = Gather[_Folders]()
    body = read_folders(services, context, request.folder, gather)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def describe_stored(
    services: AdminServices,
    context: RequestContext,
    request: describe_stored_topic.DescribeStoredTopicRequest,
) -> Answer[_Stored]:
    """Handle DescribeStoredTopic, which summarizes what the object store of tiered storage holds of
    a topic. It reads each partition's manifest, the object that lists the partition's uploaded
    segments."""
    gather = Gather[_Stored]()
    body = read_manifests(services, context, request, gather)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def read_folders[R](
    services: AdminServices, context: RequestContext, folder: str, gather: Gather[R]
) -> _Folders:
    """Start to list a folder of tiered storage's object store, and return the ListStoredFolders
    response.

    The response is filled in later, when the listing arrives; `gather` is made to wait for that.
    """
    store = _object_store(services, context)
    if folder and not (is_key(folder) and "/" not in folder):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"folder {folder[:80]!r} is invalid: give the name of one cluster's folder "
            "in the object store, without a slash, or an empty name",
        )
    body = _Folders(error_code=ErrorCode.REQUEST_TIMED_OUT.value, error_message=_LATE)
    gather.expect()
    store.folders(folder, guarded(context, partial(_listed, gather, body, folder)))
    return body


def read_manifests[R](
    services: AdminServices,
    context: RequestContext,
    request: describe_stored_topic.DescribeStoredTopicRequest,
    gather: Gather[R],
) -> _Stored:
    """Start to read each requested partition's manifest (the list of its segments in the object
    store), and return the DescribeStoredTopic response.

    The response is filled in later, as the manifests arrive; `gather` is made to wait for them.
    """
    store, numbers = _object_store(services, context), request.partitions
    is_topic = re.fullmatch(TOPIC_FOLDER, request.folder)
    if not is_topic or not 0 < len(numbers) <= PARTITIONS_MAX or min(numbers) < 0:
        text = f"the request must name a topic's folder, and 1 to {PARTITIONS_MAX} partitions"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    body = _Stored(error_code=ErrorCode.REQUEST_TIMED_OUT.value, error_message=_LATE)
    unread = set(numbers)
    for number in sorted(unread):
        gather.expect()
        told = guarded(context, partial(_summed_up, gather, body, number, unread))
        run(newest_head(store, f"{request.folder}/{number}"), told, ObjectStoreError)
    return body


def _object_store(services: AdminServices, context: RequestContext) -> ObjectStore:
    """Return the object store of tiered storage, or raise KafkaError if there is none or the client
    lacks ALTER on the cluster.

    Restoring a topic from the object store needs the same permission, because the store may also
    hold the topics of other clusters.
    """
    services.access.require(context, Operation.ALTER, CLUSTER)
    store = services.configs.stored()
    if store is None:
        text = f"the cluster has no object store: set {URL} for all brokers"
        raise KafkaError(ErrorCode.INVALID_CONFIG, text)
    return store


def _listed[R](
    gather: Gather[R], body: _Folders, folder: str, names: tuple[str, ...] | ObjectStoreError
) -> None:
    if isinstance(names, ObjectStoreError):
        fail(body, ErrorCode.KAFKA_STORAGE_ERROR, str(names))
    elif len(names) > FOLDERS_MAX:
        text = f"there are more than {FOLDERS_MAX} folders to list: specify the topic's folder"
        fail(body, ErrorCode.POLICY_VIOLATION, text)
    else:
        body.folders = tuple([name for name in names if not folder or name != OWNER_FOLDER])
        body.error_code, body.error_message = 0, None
    gather.arrived()


def _summed_up[R](
    gather: Gather[R],
    body: _Stored,
    number: int,
    unread: set[int],
    head: tuple[RemoteManifest, ManifestPage] | ObjectStoreError,
) -> None:
    if isinstance(head, ObjectStoreError) and not isinstance(head, ObjectMissing | BadManifest):
        fail(body, ErrorCode.KAFKA_STORAGE_ERROR, str(head))
    else:
        unread.remove(number)
        if isinstance(head, BadManifest):
            damaged = describe_stored_topic.StoredPartition(partition=number, problem=str(head))
            body.partitions = [*body.partitions, damaged]
        elif not isinstance(head, ObjectStoreError):
            body.partitions = [*body.partitions, _summary(number, *head)]
    if not unread:
        body.error_code, body.error_message = 0, None
    gather.arrived()


def _summary(
    number: int, manifest: RemoteManifest, page: ManifestPage
) -> describe_stored_topic.StoredPartition:
    last = page.segments[-1] if page.segments else page.previous
    return describe_stored_topic.StoredPartition(
        partition=number,
        topic=manifest.topic,
        partition_count=manifest.partitions,
        settings=[
            describe_stored_topic.StoredSetting(name=name, value=value)
            for name, value in manifest.settings.items()
        ],
        start=manifest.log_start,
        end=manifest.end,
        newest_time=-1 if last is None else last.max_timestamp,
    )


def describe(
    services: AdminServices, context: RequestContext, request: describe_tiers.DescribeTiersRequest
) -> describe_tiers.DescribeTiersResponse:
    """Handle DescribeTiers, which reports the tiering state of the partitions that this broker
    leads. A topic that is named twice is described once."""
    topics = [describe_tiers.TopicTiers(name=name) for name in dict.fromkeys(request.topics)]
    for topic in topics:
        try:
            services.access.require(context, Operation.DESCRIBE_CONFIGS, topic_resource(topic.name))
            led = services.configs.tiers(known_topic(services, topic.name))
            topic.partitions = [_tiers(*each) for each in led.items()]
        except KafkaError as error:
            fail(topic, error.code, error.message)
    return describe_tiers.DescribeTiersResponse(topics=topics)


def known_topic(services: AdminServices, name: str) -> bytes:
    """Return the id of the named topic, or raise UNKNOWN_TOPIC_OR_PARTITION."""
    topic_id = services.image().topic_ids.get(name)
    if topic_id is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "there is no such topic")
    return topic_id


def _tiers(number: int, state: PartitionTiers) -> describe_tiers.PartitionTiers:
    values = state._asdict()
    values["open_transaction"] = -1 if state.open_transaction is None else state.open_transaction
    values["stop"] = None if state.stop is None else describe_tiers.Stop(**state.stop)
    return describe_tiers.PartitionTiers(partition=number, **values)


def resume(
    services: AdminServices, context: RequestContext, request: resume_tiering.ResumeTieringRequest
) -> resume_tiering.ResumeTieringResponse:
    """Handle ResumeTiering, which restarts a partition's uploads to the object store. A leader
    stops them when it finds objects there that do not belong to the partition's log as the leader
    knows it.

    Resuming gives up the records in those objects, so it requires the same permission as
    DeleteRecords.
    """
    topic, number = request.topic, request.partition
    services.access.require(context, Operation.DELETE, topic_resource(topic))
    if not services.configs.resume_tiering(topic, number, request.stop_id):
        text = (
            f"the leader or the stored objects of {topic}-{number} have changed since its tiering "
            "was described: look again with `quorate topic resume --dry-run`"
        )
        raise KafkaError(ErrorCode.INVALID_CONFIG, text)
    services.access.audit.changed(context, [(f"stored:{topic} {number}", ErrorCode.NONE.name)])
    return resume_tiering.ResumeTieringResponse()


def take_over(
    services: AdminServices,
    context: RequestContext,
    request: take_over_object_store.TakeOverObjectStoreRequest,
) -> Answer[_TakenOver]:
    """Handle TakeOverObjectStore, which makes this cluster the owner of its data in the object
    store of tiered storage.

    Ownership is needed because a cluster that was started from copies of another's disks uses the
    same objects. Without `force`, nothing is taken over from an owner that still seems to run.
    """
    _object_store(services, context)
    try:
        require_level(services.image(), OBJECT_STORE_OWNER, "take-overs of the object store")
    except MetadataError as error:
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, error.message) from None
    body = _TakenOver(error_code=ErrorCode.REQUEST_TIMED_OUT.value, error_message=_LATE)
    gather = Gather[_TakenOver]()

    def ended(found: TakeOver | ObjectStoreError) -> None:
        if isinstance(found, ObjectStoreError):
            fail(body, ErrorCode.KAFKA_STORAGE_ERROR, str(found))
        else:
            body.error_code, body.error_message = 0, None
            body.reason, body.token_age_ms = found.reason or None, found.token_age_ms
            body.owner_active, body.taken_over = found.is_owner_active, found.is_done
            body.deleted_topics = found.deleted_topics
            if found.is_done:
                services.access.audit.changed(context, [("stored:owner", ErrorCode.NONE.name)])
        gather.arrived()

    gather.expect()
    services.configs.take_over(
        guarded(context, ended), is_trial=request.validate_only, is_forced=request.force
    )
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
