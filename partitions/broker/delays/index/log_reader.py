"""Reads the records of a delay topic's log that consumers with `read_committed` would see."""

from collections import deque

from partitions.broker.delays.batches import BatchEntries, Entry, is_kept_copy
from partitions.broker.storage.log import PartitionLog
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import HEADER_BYTES, BatchHeader, decompress, with_visibility
from raftlog.logs import get_logger

logger = get_logger()


class DelayLogReader:
    """Reads a delay topic's log a bounded amount at a time, and can pause inside a batch."""

    def __init__(self, log: PartitionLog, offset: int, *, with_copies: bool = False) -> None:
        """Start reading `log` at `offset`. Records that the target topic has refused may have been
        copied to the end of the log; these copies are skipped unless `with_copies` is set."""
        self.offset = offset
        """All records before this offset have been returned or skipped."""
        self._log = log
        self._with_copies = with_copies
        self._batches: deque[tuple[BatchHeader, memoryview, bool]] = deque()
        self._batches_bytes = 0
        self._current: BatchEntries | None = None

    @property
    def held_bytes(self) -> int:
        """Return the memory held by unfinished batches. 0 means that `fetch` has to be called
        next."""
        size = self._batches_bytes if self._batches else 0
        return size if self._current is None else size + len(self._current.data)

    def fetch(self, stable_offset: int, max_bytes: int) -> None:
        """Buffer the next batches below `stable_offset`. This may raise WouldBlock or
        CorruptLog."""
        data = self._log.read_batches(self.offset, max_bytes, stable_offset)
        if not data:
            self.offset = stable_offset
            return
        aborted = self._log.aborted_transactions(self.offset, data)
        starts = [(each.first_offset, each.producer_id) for each in aborted]
        self._batches, self._batches_bytes = deque(with_visibility(data, starts)), len(data)

    def take(self, max_records: int, max_bytes: int) -> list[Entry]:
        """Return the next records of the buffered batches, in the order of their offsets."""
        entries: list[Entry] = []
        while self._batches and len(entries) < max_records and max_bytes > 0:
            header, batch, is_visible = self._batches[0]
            try:
                if is_visible and self._current is None and self._is_wanted(header):
                    data = bytes(decompress(header.codec, batch[HEADER_BYTES:]))
                    self._current = BatchEntries(header, data)
                    max_bytes -= len(data)
                if self._current is not None:
                    self._current.read(self.offset, max_records - len(entries), entries)
                    if self._current.position < len(self._current.data):
                        self.offset = entries[-1][1] + 1
                        break
            except (KafkaError, IndexError) as error:
                text = "malformed records in a delay topic cannot be delivered"
                logger.error(text, path=self._log.path, batch=header.base_offset, reason=str(error))
            self._batches.popleft()
            self._current, self.offset = None, header.next_offset
        return entries

    def _is_wanted(self, header: BatchHeader) -> bool:
        if header.transactional:
            open_since = self._log.transactions.open.get(header.producer_id)
            return open_since is None or header.base_offset < open_since
        return self._with_copies or not is_kept_copy(header)
