"""Records as printers take them."""

from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import PartitionRecords


def single(key, value, headers=(), offset=44, timestamp=555):
    """One record of partition 3 of the topic t."""
    records = PartitionRecords("t", 3)
    records.append(Record(offset, timestamp, key, value, tuple(headers)))
    return records
