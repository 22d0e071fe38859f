"""All that is not compared as it is: ids, clocks, addresses, free text, and the order of sets.

A name in these tables is that of a field in every API, or `api.field` for one API.
"""

import time
from collections.abc import Sequence
from typing import Any

from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import (
    HEADER_BYTES,
    end_of,
    iter_records,
    parse_end_txn_marker,
    parse_header,
)
from partitions.protocol.wire.schema import WireField, WireSchema

FREE_TEXT = {"error_message", "batch_index_error_message"}
"""Not compared."""
IDS = {
    "producer_id": "producer",
    "fetch.session_id": "session",
    "member_id": "member",
    "join_group.leader": "member",
    "cluster_id": "cluster",
    **dict.fromkeys(["member_epoch", "group_epoch", "assignment_epoch"], "epoch"),
}
"""Chosen by the broker, like all UUIDs: numbered by kind, in the order of their appearance."""
NO_ID = (None, "", -1, bytes(16))
CLOCKS = {
    "log_append_time",
    "timestamp",
    "base_timestamp",
    "max_timestamp",
    "last_timestamp",
    "transaction_start_time",
}
"""`now` if the time lies within the sequence's run."""
ADDRESSES = {"host", "port", "client_host"}
"""Only whether there is one."""
GIVEN = {"describe_acls.host", "delete_acls.host", "streams_group_describe.host"}
"""Addresses that the client has given: compared as they are."""
OWN = {
    *("documentation", "log_dir", "total_bytes", "usable_bytes", "finalized_features_epoch"),
    *("describe_quorum.leader_epoch", "describe_quorum.high_watermark", "status_detail"),
    *("describe_quorum.log_end_offset", "last_fetch_timestamp", "last_caught_up_timestamp"),
    *("share_group_heartbeat.member_epoch", "share_group_describe.member_epoch"),
    *("share_group_describe.group_epoch", "share_group_describe.assignment_epoch"),
    "endpoint_information_epoch",
}
"""Wording, measures of the broker's own files, and epochs that Kafka also raises in the background:
only whether there is a value."""
LEADER_EPOCHS = {"leader_epoch", "coordinator_epoch", "fetch.epoch"}
"""Counted from the epoch of a new partition, which is 0 in Kafka and a Raft term here."""
KEYS = (
    *("name", "topic", "topic_name", "topic_id", "index", "partition", "partition_index"),
    *("group_id", "member_id", "transactional_id", "producer_id", "first_offset", "key"),
    *("resource_type", "resource_name", "batch_index", "api_key"),
    *("pattern_type", "principal", "host", "operation", "permission_type", "user", "mechanism"),
    *("entity", "entity_type", "partition_id", "feature", "subtopology_id", "status_code"),
)
"""Structs of an array are matched by these fields. Without any, they are matched by position."""
ORDERED = {"replica_nodes", "replicas"}
"""The arrays of plain values that are not sets."""


def _fetch(response: Any) -> None:
    """Kafka may split a topic in two. It also lists aborted transactions that begin after the
    returned records, which clients ignore."""
    topics: dict[Any, Any] = {}
    for topic in response.responses:
        first = topics.setdefault((topic.topic, bytes(topic.topic_id)), topic)
        if first is not topic:
            first.partitions = [*first.partitions, *topic.partitions]
        for part in topic.partitions:
            if part.aborted_transactions:
                end = end_of(part.records) if part.records else 0
                aborted = part.aborted_transactions
                part.aborted_transactions = [each for each in aborted if each.first_offset < end]
    response.responses = list(topics.values())


def _describe_transactions(response: Any) -> None:
    """The systems keep the offsets of some groups in different partitions."""
    for state in response.transaction_states:
        for topic in state.topics:
            if topic.topic == CONSUMER_OFFSETS:
                topic.partitions = list(range(len(topic.partitions)))


def _delete_topics(response: Any) -> None:
    """Kafka shuffles the results, and one topic may have two: by its name and by its id."""
    response.responses = sorted(response.responses, key=lambda each: each.error_code)


def by_liveness(response: Any, live: Sequence[int]) -> None:
    """Any live broker may be chosen for a replica, so in Metadata they all count as the first."""

    def alike(node: int) -> int:
        return live[0] if node in live else node

    response.controller_id = alike(response.controller_id)
    for topic in response.topics:
        for part in topic.partitions:
            part.leader_id, part.leader_epoch = alike(part.leader_id), -1
            part.replica_nodes = [alike(node) for node in part.replica_nodes]
            part.isr_nodes = [alike(node) for node in part.isr_nodes]


REWRITES = {
    "fetch": _fetch,
    "delete_topics": _delete_topics,
    "describe_transactions": _describe_transactions,
}


class Normalizer:
    """Turns the responses of one sequence on one system into dicts that can be compared."""

    def __init__(self, first_epoch: int, *, has_elections: bool = False) -> None:
        """`has_elections`: the coordinators have had any number of them."""
        self._has_elections = has_elections
        self._first_epoch = first_epoch
        self._began_ms = _now_ms()
        self._numbers: dict[str, dict[Any, int]] = {}

    def response(self, schema: WireSchema, version: int, response: Any) -> dict[str, Any]:
        if schema.name in REWRITES:
            REWRITES[schema.name](response)
        return self._struct(schema, version, schema.response, response)

    def number(self, kind: str, value: Any) -> Any:
        """The same text for the same id."""
        if value in NO_ID or (kind in ("session", "epoch") and value <= 0):
            return "zero" if isinstance(value, bytes) else value
        numbers = self._numbers.setdefault(kind, {})
        return f"{kind} {numbers.setdefault(value, len(numbers) + 1)}"

    def _struct(self, schema: WireSchema, version: int, kind: str, value: Any) -> dict[str, Any]:
        return {
            each.name: self._field(schema, version, each, getattr(value, each.name))
            for each in schema.fields(kind, version)
            if not _names(schema.name, each.name) & FREE_TEXT
        }

    def _field(self, schema: WireSchema, version: int, field: WireField, value: Any) -> Any:
        if value is None:
            return None
        if field.element in schema.structs:
            if not field.is_array:
                return self._struct(schema, version, field.type, value)
            return _by_key([self._struct(schema, version, field.element, each) for each in value])
        if field.type == "records":
            return self._batches(bytes(value))
        names = _names(schema.name, field.name)
        if not field.is_array:
            return self._plain(names, field.type, value)
        values = [self._plain(names, field.element, each) for each in value]
        return values if names & ORDERED else sorted(values)

    def _plain(self, names: set[str], kind: str, value: Any) -> Any:
        if kind == "uuid":
            return self.number("uuid", bytes(value))
        if any(name.endswith("error_code") for name in names):
            return ErrorCode(value).name if value in set(ErrorCode) else value
        if names & OWN and value not in (*NO_ID, 0):
            return "some"
        for name in names & IDS.keys():
            return self.number(IDS[name], value)
        if names & CLOCKS and self._began_ms - 1000 <= value <= _now_ms() + 1000:
            return "now"
        if names & ADDRESSES and not names & GIVEN and value not in NO_ID:
            return "address"
        if names & LEADER_EPOCHS and value >= 0:
            is_any = self._has_elections and "coordinator_epoch" in names
            return "some" if is_any else f"first{value - self._first_epoch:+}"
        return bytes(value) if kind == "bytes" else value

    def _batches(self, data: bytes) -> dict[str, Any]:
        """Whole batches only: clients drop the part of one with which Kafka fills a response."""
        batches = {}
        while len(data) >= HEADER_BYTES and (header := parse_header(data)).size <= len(data):
            fields = header._asdict()
            del fields["crc"], fields["length"]  # they follow from the rest and the compressor
            batch = {name: self._plain({name}, "", value) for name, value in fields.items()}
            batch["records"] = [
                tuple(each._replace(timestamp=self._plain({"timestamp"}, "", each.timestamp)))
                for each in iter_records(data[: header.size])
            ]
            if header.control:
                marker = parse_end_txn_marker(data[: header.size])
                epoch = self._plain({"coordinator_epoch"}, "", marker.coordinator_epoch)
                batch["records"] = [(*each[:3], epoch) for each in batch["records"]]
                # quorate stores the transaction's number here, negated. Kafka has -1.
                batch["base_sequence"] = max(-1, header.base_sequence)
            batches[f"[{len(batches)}]"] = batch
            data = data[header.size :]
        return batches


def _names(api: str, field: str) -> set[str]:
    return {field, f"{api}.{field}"}


def _by_key(structs: list[dict[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for position, each in enumerate(structs):
        key = " ".join([str(each[name]) for name in KEYS if name in each] or [str(position)])
        while f"[{key}]" in found:
            key += " again"
        found[f"[{key}]"] = each
    return dict(sorted(found.items()))


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
