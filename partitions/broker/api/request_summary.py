"""Picks what the request log shows of a request and its response: names, offsets and a few options.

Kafka's APIs give the same things nearly the same field names, so one walk serves them all. Only
the fields in the tables below are read. Records, passwords, tokens and the values of settings
therefore stay out of the log, also in APIs that are added later. So do error messages, which may
quote them.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from metadata.cluster.image import MetadataImage
from partitions.broker.api.data.fetch_sessions import FetchSession
from partitions.broker.api.data.fetch_target import READ_COMMITTED
from partitions.broker.coordinators.groups.classic.consumer_metadata import decode_assignment
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

ITEMS_READ_MAX = 100
"""The walk of one message ends after this many items, such as topics and partitions."""
ITEMS_SHOWN_MAX = 10
NAME_CHARACTERS_MAX = 255
ASSIGNMENT_BYTES_MAX = 4096

_TOPIC_LISTS = frozenset({"topics", "topic_data", "responses", "v3_and_below_topics"})
"""In the items of these fields, `name` is that of a topic."""
_NAMES = {
    "topics": "topics",
    "topic_names": "topics",
    "subscribed_topic_names": "topics",
    "subscribed_topic_regex": "topic_pattern",
    "group_id": "group",
    "group_ids": "group",
    "groups": "group",
    "groups_names": "group",
    "transactional_id": "transactional_id",
    "transactional_ids": "transactional_id",
    "v3_and_below_transactional_id": "transactional_id",
    "coordinator_keys": "coordinator_of",
    "resource_name": "resources",
}
"""The fields of a request that hold names, each with its key in the log line."""
_OPTIONS = ("acks", "min_bytes")
_PARTITION_NUMBERS = ("partition", "partition_index", "index")
_OFFSETS = (
    "fetch_offset",
    "base_offset",
    "committed_offset",
    "offset",
    "high_watermark",
    "last_stable_offset",
)
_SPECIAL_TIMES = {-1: "latest", -2: "earliest"}
_OF_PARTITIONS = frozenset(
    {
        wire.ApiKey.PRODUCE,
        wire.ApiKey.FETCH,
        wire.ApiKey.LIST_OFFSETS,
        wire.ApiKey.OFFSET_COMMIT,
        wire.ApiKey.OFFSET_FETCH,
        wire.ApiKey.TXN_OFFSET_COMMIT,
        wire.ApiKey.DELETE_RECORDS,
        wire.ApiKey.SHARE_FETCH,
    }
)
"""The APIs whose partitions are shown one by one."""
_ERROR_NAMES = {code.value: code.name for code in ErrorCode}


def error_name(code: int) -> str:
    """Return Kafka's name of an error code."""
    return _ERROR_NAMES.get(code, str(code))


class RequestSummary:
    """The fields of one line of the request log. It keeps no reference to the request's bytes."""

    def __init__(self, api_key: int, image: MetadataImage) -> None:
        self._image = image
        self._has_partitions = api_key in _OF_PARTITIONS
        self._fields: dict[str, object] = {}
        self._names: dict[str, dict[str, None]] = {}
        self._partitions: dict[str, dict[str, object]] = {}
        self._items_left = ITEMS_READ_MAX

    def add_request(self, request: wire.Message) -> None:
        """Note what the client has asked for."""
        for name in _OPTIONS:
            if hasattr(request, name):
                self._fields[name] = getattr(request, name)
        if getattr(request, "isolation_level", None) == READ_COMMITTED:
            self._fields["isolation"] = "read_committed"
        if isinstance(request, wire.find_coordinator.FindCoordinatorRequest):
            self._add_name("coordinator_of", request.key)
        self._walk(request)

    def add_fetch_session(self, session: FetchSession) -> None:
        """Note the session's partitions, which an idle consumer's requests and responses omit."""
        self._items_left = ITEMS_READ_MAX
        for (name, topic_id), targets in self._limited(session.topics.items()):
            topic = name or self._topic_name(topic_id)
            self._add_name("topics", topic)
            for target in self._limited(targets.values()):
                details = self._partition(topic, target.index)
                details["fetch_offset"] = target.offset
                if target.sent is not None:
                    details["high_watermark"], details["last_stable_offset"], _ = target.sent

    def add_response(self, response: wire.Message) -> None:
        """Note each partition's result, or the partitions that a group has given its member."""
        self._items_left = ITEMS_READ_MAX
        if self._has_partitions:
            self._walk(response)
        elif getattr(response, "assignment", None) is not None:
            self._add_assignment(response)

    def fields(self) -> dict[str, object]:
        """Return the keys and values for the log line. Partitions with an error come first."""
        fields = self._fields | {key: _listed([*names]) for key, names in self._names.items()}
        if self._partitions:
            ordered = sorted(self._partitions.items(), key=lambda item: "error" not in item[1])
            fields["partitions"] = dict(ordered[:ITEMS_SHOWN_MAX])
            if len(ordered) > ITEMS_SHOWN_MAX:
                fields["truncated"] = True
        return fields

    def _walk(self, struct: wire.Message, parent_field: str = "", topic: str = "") -> None:
        if own_topic := self._topic_of(struct, parent_field):
            topic = own_topic
            self._add_name("topics", topic)
        if topic and self._has_partitions:
            self._add_partition(struct, topic)
        for field in struct.__slots__:
            value = getattr(struct, field)
            if isinstance(value, str) and field in _NAMES:
                self._add_name(_NAMES[field], value)
            elif isinstance(value, list | tuple) and value:
                self._walk_list(value, field, topic)

    def _walk_list(self, items: Sequence[Any], field: str, topic: str) -> None:
        if isinstance(items[0], wire.Message):
            for item in self._limited(items):
                self._walk(item, field, topic)
        elif field in _NAMES:
            for name in self._limited(items):
                self._add_name(_NAMES[field], name)

    def _limited(self, items: Iterable[Any]) -> Iterable[Any]:
        """Yield the items until `ITEMS_READ_MAX` of this message are read."""
        for item in items:
            if not self._items_left:
                self._fields["truncated"] = True
                return
            self._items_left -= 1
            yield item

    def _topic_of(self, struct: wire.Message, parent_field: str) -> str:
        name = getattr(struct, "topic", None) or getattr(struct, "topic_name", None)
        if not name and parent_field in _TOPIC_LISTS:
            name = getattr(struct, "name", None)
        return name or self._topic_name(getattr(struct, "topic_id", b""))

    def _topic_name(self, topic_id: bytes) -> str:
        if not any(topic_id):
            return ""
        topic = self._image.topics.get(topic_id)
        return f"id:{topic_id.hex()}" if topic is None else topic.name

    def _add_name(self, key: str, name: str) -> None:
        if name:
            self._names.setdefault(key, {})[name[:NAME_CHARACTERS_MAX]] = None

    def _partition(self, topic: str, number: int) -> dict[str, object]:
        return self._partitions.setdefault(f"{topic[:NAME_CHARACTERS_MAX]}-{number}", {})

    def _add_partition(self, struct: wire.Message, topic: str) -> None:
        numbers = [getattr(struct, name) for name in _PARTITION_NUMBERS if hasattr(struct, name)]
        if not numbers:
            return
        details = self._partition(topic, numbers[0])
        if code := getattr(struct, "error_code", 0):
            details["error"] = error_name(code)
        elif isinstance(struct, wire.list_offsets.ListOffsetsPartition):
            details["timestamp"] = _SPECIAL_TIMES.get(struct.timestamp, struct.timestamp)
        elif isinstance(struct, wire.fetch.FetchPartition):  # its high watermark is a follower's
            details["fetch_offset"] = struct.fetch_offset
        else:
            details |= {name: getattr(struct, name) for name in _OFFSETS if hasattr(struct, name)}

    def _add_assignment(self, response: Any) -> None:
        if response.error_code:
            return
        if isinstance(response, wire.sync_group.SyncGroupResponse):
            assigned = self._classic_assignment(response.assignment)
        else:
            assigned = [
                (self._topic_name(topic.topic_id), number)
                for topic in self._limited(response.assignment.topic_partitions)
                for number in self._limited(topic.partitions)
            ]
        if assigned is not None:
            names = [f"{topic}-{number}" for topic, number in assigned]
            self._fields["assigned"] = _listed(names) or "nothing"

    def _classic_assignment(self, data: bytes) -> list[tuple[str, int]] | None:
        """Decode a consumer's assignment, or return None if the bytes may be anything else.

        Other kinds of groups, such as Kafka Connect's, send their own data in this field.
        """
        if len(data) > ASSIGNMENT_BYTES_MAX:
            self._fields["truncated"] = True
            return None
        try:
            assigned = decode_assignment(data)
        except BadRecord:
            return None
        topics = {topic for topic, _ in assigned}
        return assigned if all(self._image.topic(name) is not None for name in topics) else None


def _listed(names: Sequence[str]) -> str:
    more = len(names) - ITEMS_SHOWN_MAX
    return ",".join(names[:ITEMS_SHOWN_MAX]) + (",..." if more > 0 else "")
