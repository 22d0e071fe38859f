"""Forces the recovery of a cluster's groups."""

from random import Random

from partitions.broker import recover
from partitions.broker.recover import RecoveryReport
from raftlog.testing.disk import VirtualDisk

DIGITS = bytes(range(8))
WAL_SEGMENT_BYTES = 1024 * 1024


def force_all(disk: VirtualDisk) -> RecoveryReport:
    here = recover.examine(disk, WAL_SEGMENT_BYTES)
    plan = recover.plan(here.properties, here.copies, (), accept_worse=False, digits=DIGITS)
    recover.force(disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
    disk.crash()
    return RecoveryReport(plan.properties, here.copies, tuple([copy.group for copy in here.copies]))
