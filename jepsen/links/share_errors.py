"""Puts an injected error into the partitions of a ShareFetch or ShareAcknowledge response.

The broker still gets the request, without what fails, because it counts the session's epochs.
Closing the session, as for Fetch, would release the member's records.
"""

from copy import copy
from functools import partial
from typing import Any

from jepsen.links.kafka_errors import TopicRefusal
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

_Partitions = set[tuple[bytes, int]]
"""Topic ids with partition numbers."""


class RelayedShareSession:
    """Follows a connection's share session, whose requests omit unchanged partitions."""

    def __init__(self) -> None:
        self._partitions: _Partitions = set()

    def update(self, request: wire.share_fetch.ShareFetchRequest) -> None:
        if request.share_session_epoch <= 0:
            self._partitions.clear()
        for topic in request.topics:
            self._partitions |= {(topic.topic_id, at.partition_index) for at in topic.partitions}
        for forgotten in request.forgotten_topics_data:
            self._partitions -= {(forgotten.topic_id, index) for index in forgotten.partitions}

    def can_show(self, request: Any, error: ErrorCode) -> bool:
        """Return whether the response to this request has a place for a partition's error."""
        return bool(self._failed_fetches(request, error) or _failed_acks(request, error))

    def refuse(self, request: Any, error: ErrorCode) -> TopicRefusal:
        fetches = self._failed_fetches(request, error)
        acks = _failed_acks(request, error)
        forwarded = copy(request)
        if request.API_KEY == ApiKey.SHARE_ACKNOWLEDGE:
            forwarded.topics = ()
            return TopicRefusal(forwarded, partial(_fail_acknowledge, request, error))
        forwarded.max_wait = 0
        if fetches:
            forwarded.max_records = 0
        if acks:
            forwarded.topics = [copy(topic) for topic in request.topics]
            for topic in forwarded.topics:
                topic.partitions = [
                    wire.share_fetch.FetchPartition(partition_index=each.partition_index)
                    for each in topic.partitions
                ]
        return TopicRefusal(forwarded, partial(_fail_fetch, fetches, acks, error))

    def _failed_fetches(self, request: Any, error: ErrorCode) -> _Partitions:
        is_fetch = request.API_KEY == ApiKey.SHARE_FETCH and request.share_session_epoch >= 0
        if not is_fetch or request.is_renew_ack or error == ErrorCode.INVALID_RECORD_STATE:
            return set()
        return self._partitions.copy()


def _failed_acks(request: Any, error: ErrorCode) -> _Partitions:
    if request.API_KEY == ApiKey.SHARE_FETCH and error == ErrorCode.CORRUPT_MESSAGE:
        return set()
    return {
        (topic.topic_id, each.partition_index)
        for topic in request.topics
        for each in topic.partitions
        if each.acknowledgement_batches
    }


def _fail_acknowledge(request: Any, error: ErrorCode, response: Any) -> None:
    if response.error_code:
        return
    no_leader = wire.share_acknowledge.LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1)
    failed = partial(
        wire.share_acknowledge.PartitionData, error_code=error.value, current_leader=no_leader
    )
    response.responses = [
        wire.share_acknowledge.ShareAcknowledgeTopicResponse(
            topic_id=topic.topic_id,
            partitions=[failed(partition_index=each.partition_index) for each in topic.partitions],
        )
        for topic in request.topics
    ]


def _fail_fetch(fetches: _Partitions, acks: _Partitions, error: ErrorCode, response: Any) -> None:
    if response.error_code:
        return
    no_leader = wire.share_fetch.LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1)
    topics = {
        topic.topic_id: {each.partition_index: each for each in topic.partitions}
        for topic in response.responses
    }
    for topic_id, index in sorted(fetches | acks):
        empty = wire.share_fetch.PartitionData(
            partition_index=index, current_leader=no_leader, records=b""
        )
        result = topics.setdefault(topic_id, {}).setdefault(index, empty)
        if (topic_id, index) in fetches:
            result.error_code = error.value
        if (topic_id, index) in acks:
            result.acknowledge_error_code = error.value
    response.responses = [
        wire.share_fetch.ShareFetchableTopicResponse(
            topic_id=topic_id, partitions=list(results.values())
        )
        for topic_id, results in topics.items()
    ]
