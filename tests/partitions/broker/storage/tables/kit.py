"""Logs with a catalog, and with several pages in each sidecar."""

from dataclasses import replace
from random import Random

from partitions.broker.storage import FileLimits
from partitions.protocol.records import parse_header
from raftlog.testing.disk import VirtualDisk
from raftlog.types import EntryKind
from tests.kits.broker.storage import TINY, Modelled, append_some, append_transaction, states_of

PAGED = replace(TINY, segment_bytes=2500, index_interval_bytes=100)


def fresh(seed=0, config=PAGED):
    limits = FileLimits(idle=2, pinned=1) if seed % 4 == 3 else None
    return Modelled(VirtualDisk(Random(seed)), config, limits, has_catalog=True)


def grow(model, random, rounds):
    for number in range(rounds):
        append_some(model, random, 3)
        append_transaction(model, random)
        if number % 4 == 1:
            model.append(model.make(EntryKind.CONFIG))
            model.term += 1
            model.append(model.make(EntryKind.NOOP))


def filled(seed=0, rounds=16):
    """Saved and opened again: nothing is left in memory from the appends."""
    model = fresh(seed)
    grow(model, Random(seed), rounds)
    model.save()
    model.crash()
    return model


def check(model, random):
    """Also aborted transactions of parts of the log, and look-ups by time."""
    model.check()
    log, aborted = model.log, states_of(model.entries, model.config)[1]
    for _ in range(4):
        low = random.randint(log.log_start_offset, log.end)
        high = low + random.randint(1, 12)
        wanted = [each for each in aborted if each[2] >= low and each[1] < high]
        assert [each[:3] for each in log.aborted_between(low, high)] == wanted
    times = [
        (parse_header(entry.payload).base_timestamp + number, entry.base + number)
        for entry in model.entries
        for number in range(entry.span)
        if entry.base + number >= log.log_start_offset
    ]
    for asked in (random.randint(1, 5000), random.randint(4000, 5000)):
        assert log.offset_for_timestamp(asked) == next((t for t in times if t[0] >= asked), None)
