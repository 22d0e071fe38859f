"""What a replica remembers of its log's gaps. `sim/test_gaps.py` has the reads of real logs."""

from partitions.broker.replicas.gaps import GapReader
from partitions.protocol.records import Record, build_batch, parse_header


class Log:
    """Has one batch for each offset, with a record or without."""

    def __init__(self, *has_record):
        self.install_snapshot(*has_record)

    def install_snapshot(self, *has_record):
        self._has_record = has_record
        self._snapshot = object()

    def snapshot(self):
        return self._snapshot

    def read_batches(self, offset, max_bytes, end, *, at_least_one, condenses):
        records = [Record(offset, 0, None, b"")] if self._has_record[offset] else []
        return build_batch(records, base_timestamp=0, base_offset=offset, last_offset_delta=0)


def test_records_that_a_snapshot_brings_back_into_a_known_gap_are_read():
    log = Log(False, True)
    gaps = GapReader(log)
    assert parse_header(gaps.read(0, 1000, 2, at_least_one=True)).base_offset == 1
    log.install_snapshot(True, True)
    assert parse_header(gaps.read(0, 1000, 2, at_least_one=True)).base_offset == 0
