"""Dump the records and transaction markers in a batch, and decode those of internal topics."""

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Any

from cli.offline.dump.lines import DumpLine, content, plain
from partitions.broker.coordinators.groups import records as groups
from partitions.broker.coordinators.groups.share import state_records as share_groups
from partitions.broker.coordinators.runtime.state import BadRecord, RecordCodec
from partitions.broker.coordinators.transactions import records as transactions
from partitions.protocol.errors import KafkaError
from partitions.protocol.internal_topics import (
    CONSUMER_OFFSETS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)
from partitions.protocol.records import Record, iter_records, parse_end_txn_marker
from partitions.protocol.records.header import BatchHeader

SCHEMAS: Mapping[str, RecordCodec] = MappingProxyType(
    {
        CONSUMER_OFFSETS: groups,
        TRANSACTION_STATE: transactions,
        SHARE_GROUP_STATE: share_groups,
    }
)
"""The codec of each internal topic's records."""


def marker_lines(name: str, position: int, data: bytes, header: BatchHeader) -> Iterator[DumpLine]:
    """Yield the transaction marker in a control batch. Like consumers, skip other control
    records."""
    try:
        marker = parse_end_txn_marker(data)
    except KafkaError as error:
        yield DumpLine(name, position, "marker", {}, f"the marker cannot be read: {error}")
        return
    if marker is not None:
        facts = {
            "offset": header.base_offset,
            "type": marker.type.name.lower(),
            "producer": header.producer_id,
            "producer_epoch": header.producer_epoch,
            "coordinator_epoch": marker.coordinator_epoch,
        }
        yield DumpLine(name, position, "marker", facts)


def record_lines(
    name: str, position: int, data: bytes, schema: RecordCodec | None
) -> Iterator[DumpLine]:
    """Yield every record of a data batch. `schema` decodes the keys and values of an internal
    topic."""
    try:
        for record in iter_records(data):
            facts = {
                "offset": record.offset,
                "time": time_text(record.timestamp),
                **_content(record, schema),
                "headers": [[key, content(value)] for key, value in record.headers],
            }
            yield DumpLine(name, position, "record", facts)
    except KafkaError as error:
        yield DumpLine(name, position, "record", {}, f"records cannot be read: {error}")


def _content(record: Record, schema: RecordCodec | None) -> dict[str, Any]:
    """Return a record's key and value, undecoded if there is no codec or a newer release wrote
    them."""
    change = None
    if schema is not None:
        try:
            change = schema.decode(record.key, record.value)
        except BadRecord:
            pass
    if change is None:
        return {"key": content(record.key), "value": content(record.value)}
    return {"key": plain(change.key), "value": plain(change.value)}


def time_text(milliseconds: int) -> str | None:
    """Format a timestamp in UTC. Return None if it is negative, and the number if it is too
    large."""
    if milliseconds < 0:
        return None
    try:
        moment = datetime.fromtimestamp(milliseconds / 1000, UTC)
    except ValueError, OverflowError, OSError:
        return str(milliseconds)
    return moment.isoformat(timespec="milliseconds")
