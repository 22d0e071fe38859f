"""Serves a broker's compaction jobs in the child `process`.

It reads jobs from standard input and writes their results to standard output, one after another. It
ends at once, in the middle of a job, when its input ends: the broker is gone, and the next one may
start to use the directory.
"""

import os
import sys
import threading
import time
import traceback
from queue import SimpleQueue
from typing import NoReturn

from partitions.broker.storage.compaction.compact import attempt
from partitions.broker.storage.compaction.job import CompactionFailure, CompactionJob
from partitions.broker.storage.compaction.memory import NO_MEMORY
from partitions.broker.storage.compaction.messages import (
    MESSAGE_BYTES_MAX,
    decode_job,
    encode_result,
)
from raftlog.disk.fs import OsFileSystem
from raftlog.framing import PREFIX_BYTES, frame_bytes


def serve(directory: str, *, sync: bool) -> NoReturn:
    """Run the jobs for the logs in this data directory, and exit when the input ends."""
    jobs: SimpleQueue[CompactionJob] = SimpleQueue()
    threading.Thread(target=_work, args=(directory, sync, jobs), daemon=True).start()
    source = sys.stdin.buffer
    while len(prefix := source.read(PREFIX_BYTES)) == PREFIX_BYTES:
        size = frame_bytes(prefix, max_frame_bytes=MESSAGE_BYTES_MAX)
        jobs.put(decode_job(source.read(size)))
    os._exit(0)


def _work(directory: str, sync: bool, jobs: SimpleQueue[CompactionJob]) -> None:
    while True:
        job = jobs.get()
        try:
            fs = OsFileSystem(directory, sync=sync)
            fs.has_other_writer = True
            result = attempt(fs, job, time.sleep)
        except OSError as error:
            result = CompactionFailure(str(error), False)
        except MemoryError:
            result = CompactionFailure(f"the compaction failed {NO_MEMORY}", False)
        except Exception as error:
            traceback.print_exc()
            result = CompactionFailure(f"unexpected error, see the log: {error!r}", False)
        sys.stdout.buffer.write(encode_result(result))
        sys.stdout.buffer.flush()
