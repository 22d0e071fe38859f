"""A node whose partition goes offline, and returns."""

import errno
import os
from contextlib import contextmanager

import pytest

from partitions.broker.replicas.reopening import PartitionReopener
from raftlog.errors import CorruptLog
from raftlog.testing.disk import VirtualDisk
from raftlog.wal import Wal
from raftlog.wal import wal as wal_module
from tests.partitions.broker.storage.references.follower import (
    CREATION,
    LARGE,
    SMALL,
    Follower,
    Keeper,
)

PATH = CREATION.path(1)
THREE_BATCHES = 10 * LARGE
"""A size of segments that have references, which their first batch never gets."""


class BrokersKeeper(Keeper):
    def reopener(self, known):
        return PartitionReopener(self._disk, known, lambda topic: self._config)

    def open(self, engine, known):
        logs = {}
        for group, partition in self._partitions.items():
            found = known.get(group)
            partition.reason = ""
            if found is None:
                engine.wal.stage_create(group, CREATION.encode())
            try:
                if found and found.offline:
                    raise CorruptLog(found.offline)
                self.reopener(known).check_mounted()
                log = CREATION.open_log(self._disk, group, found, self._config, self._files)
                logs[group] = partition.log = log
            except CorruptLog as error:
                self.lost(group, str(error))
        return logs

    def replay(self, group, entries):
        try:
            if not self._partitions[group].reason:
                super().replay(group, entries)
        except CorruptLog as error:
            self.lost(group, str(error))


class Node(Follower):
    """Partition 1 has the faults; partition 2 keeps the write-ahead log moving."""

    def keeper(self):
        return BrokersKeeper(self, self._config, self._limits)

    @property
    def one(self):
        return self.partitions[1]

    def write(self, *sizes):
        for size in sizes:
            self.one.append(size)
            self.run()

    def checkpoint(self):
        self.engine.checkpoint(self.one.group)
        self.run()

    def recycle(self):
        newest = self.wal.active_sequence
        while self.wal._contents.segments[0].sequence <= newest:
            self.partitions[2].append(*[SMALL] * 30)
            self.run()
        self.partitions[2].append(SMALL)
        self.run()

    def restart(self, how="crash"):
        getattr(self.disk, how)()
        self.start().run()

    def is_whole(self):
        one = self.one
        if one.reason or one.log.last().index < one.promised:
            return False
        return all(one.sent[entry[:2]] == entry for entry in one.entries())

    def files(self, suffix=".log"):
        return [f"{PATH}/{name}" for name in self.disk.listdir(PATH) if name.endswith(suffix)]


def written(seed=1, size=300):
    """Half of the entries are after the checkpoint, in several segments."""
    segment_bytes = THREE_BATCHES if size > LARGE else 2500
    node = Node(seed, part_bytes=20_000, segment_bytes=segment_bytes).warm_up()
    node.write(*[size] * 8)
    node.checkpoint()
    node.write(*[size] * 8)
    assert node.one.promised == 17
    return node


@contextmanager
def denied(prefix, code=errno.EACCES):
    def guarded(right, disk, path, *args, **more):
        if path.startswith(prefix):
            raise OSError(code, os.strerror(code), path)
        return right(disk, path, *args, **more)

    with pytest.MonkeyPatch.context() as patch:
        for name in ("open", "listdir", "unlink", "rmtree", "sync_directory"):
            right = getattr(VirtualDisk, name)
            patch.setattr(VirtualDisk, name, lambda *a, right=right, **k: guarded(right, *a, **k))
        yield


@contextmanager
def earlier_release():
    """It keeps neither the cause, the end nor the entries of an offline group."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(wal_module, "FLAG_HAS_END", 0)
        patch.setattr(wal_module, "cause_of", lambda reason: 0)
        patch.setattr(Wal, "keep_job", lambda self, sequence: None)
        yield


def marked_earlier(reason="x cannot be opened: Permission denied", *, recycled=True):
    node = written()
    with earlier_release():
        node.one.group.take_offline(reason)
        node.run()
        if recycled:
            node.recycle()
    return node


def cut(node, path, size):
    file = node.disk.open(path)
    file.truncate(size if size >= 0 else file.size() + size)
    file.sync()
