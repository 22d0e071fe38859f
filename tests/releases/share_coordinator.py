"""A script that runs the share coordinator of release 0.9.0 on a log in memory.

Its input is a JSON list of cases, each with a `log` of batches, a `key`, and `writes`: pairs of a
state and whether it is an update. For each case it prints the writes' errors, the state after them,
and the log. All bytes are in hexadecimal.
"""

import json
import sys
from collections import deque
from contextlib import nullcontext
from types import SimpleNamespace

from partitions.coordinators.groups.share import state_records
from partitions.coordinators.groups.share.state_coordinator import ShareStateCoordinator
from partitions.errors import ErrorCode
from partitions.records import parse_header, stamp
from raftlog import __version__


class Replica:
    partition = leader_epoch = log_start_offset = compacted_end_offset = 0
    max_message_bytes = 2**20
    nowait = nullcontext

    def __init__(self, batches, later):
        self.batches, self._later = batches, later

    @property
    def end_offset(self):
        return parse_header(self.batches[-1]).next_offset

    high_watermark = end_offset

    def read(self, offset, max_bytes, at_least_one):
        return b"".join(self.batches)

    def append(self, batch, header, on_done, **how):
        stamp(batch, self.end_offset, 0)
        self.batches.append(bytes(batch))
        self._later(lambda: on_done(SimpleNamespace(error=ErrorCode.NONE)))


def run(case):
    work, errors = deque(), []

    def settle():
        while work:
            work.popleft()()

    replica = Replica([bytes.fromhex(each) for each in case["log"]], work.append)
    reactor = SimpleNamespace(call_soon=work.append, wall_ms=lambda: 0)
    coordinator = ShareStateCoordinator(replica, reactor, work.append, None, None, None)
    settle()
    key = state_records.decode(bytes.fromhex(case["key"]), None).key
    for value, is_update in case["writes"]:
        state = state_records.decode_value(bytes.fromhex(value))
        coordinator.write(key, state, errors.append, is_update=is_update)
        settle()
    stored = state_records.encode_value(coordinator.get(key))
    return errors, stored.hex(), [each.hex() for each in replica.batches]


if __name__ == "__main__":
    assert __version__ == "0.9.0"
    print(json.dumps([run(case) for case in json.load(sys.stdin)]))
