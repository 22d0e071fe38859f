"""Reads and writes record batches of Kafka's format version 2, the unit that producers send and the
log stores.

On the produce path, a batch is cut out of the request (`split_batches`), checked by its header and
CRC (`validate_batch`), and given its offset in place (`stamp`). That costs time per batch, never
per record. Single records are only read where the protocol requires it (`iter_records`, `scan`),
and then with a limit on the decompressed size.

All input is untrusted. Every error is a KafkaError whose code goes to the client, and whose text
names the field. Message sets of magic 0 and 1 are refused. Returned memoryviews are not copies, so
they keep their buffer alive. Timestamps are milliseconds since 1970.

    header         the layout of a batch's header (start reading here)
    validation     checks a produced batch, and writes its offset and leader epoch
    record, batch  encode and decode single records, and whole batches
    compression    the codecs
    expansion      estimates the size of compressed data when it is decompressed
    control        transaction markers
    scan           checks the records of a produced batch in one fast pass
    columns        reads keys and positions quickly, for compaction
    unpacking      decodes fetched batches quickly, for the commands
    latest_values  reads the last value of each key quickly
    imported       adapts the batches of another cluster, for restores and mirrors
    dead_letters   the header names of dead-letter records
    unsent         encodes which dead letters a replay has still to send back
"""

from partitions.protocol.records.batch import build_batch, encode_batch, find_record, iter_records
from partitions.protocol.records.columns import Columns, read_columns
from partitions.protocol.records.compression import (
    DECOMPRESSED_BYTES_MAX,
    Codec,
    compress,
    decompress,
)
from partitions.protocol.records.control import (
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    parse_end_txn_marker,
    with_visibility,
)
from partitions.protocol.records.header import (
    HEADER_BYTES,
    BatchHeader,
    end_of,
    parse_header,
    split_batches,
    whole,
)
from partitions.protocol.records.latest_values import last_values
from partitions.protocol.records.record import Record
from partitions.protocol.records.validation import (
    crc_matches,
    set_append_time,
    set_create_time,
    stamp,
    validate_batch,
    write_crc,
)

__all__ = [
    "DECOMPRESSED_BYTES_MAX",
    "HEADER_BYTES",
    "BatchHeader",
    "Codec",
    "Columns",
    "ControlType",
    "EndTxnMarker",
    "Record",
    "build_batch",
    "build_end_txn_marker",
    "compress",
    "crc_matches",
    "decompress",
    "end_of",
    "find_record",
    "encode_batch",
    "iter_records",
    "last_values",
    "parse_end_txn_marker",
    "parse_header",
    "read_columns",
    "set_append_time",
    "set_create_time",
    "split_batches",
    "stamp",
    "validate_batch",
    "whole",
    "with_visibility",
    "write_crc",
]
