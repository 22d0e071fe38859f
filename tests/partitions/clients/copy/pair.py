"""A simulated source and its mirror."""

from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import status
from partitions.clients.kafka import TopicPartition, imports, offsets
from tests.kits.clients.copies import Site

PLACE = TopicPartition("t", 0)


def everything(name):
    return True


class Pair(Site):
    """Topic `t` has the offsets 1 to 3, and group `g` is at 2. The mirror has made one cycle."""

    def __init__(self, settings=None):
        super().__init__(settings=settings)
        self.run(self.topic("t"))
        self.run(self.write("t", b"a", b"b", b"c", b"d"))
        self.run(self.old.delete_records("t", 0, 1))
        self.commit(2)
        self.mirror = self.new_mirror()
        self.run(self.mirror.cycle())

    def clients(self):
        process = self.process()
        return process.client(self.source), process.client(self.target)

    def new_mirror(self):
        return Mirror(*self.clients())

    def commit(self, offset, client=None):
        self.run(offsets.commit(client or self.old, "g", {PLACE: offset}))

    def status(self):
        source, target = self.clients()
        return self.run(status(target, source, everything)).partitions

    def differences(self, wanted=everything):
        source, target = self.clients()
        return self.run(status(target, source, wanted)).comparison.differences

    def promote(self, wait_s=0, wanted=everything, **options):
        return self.run(Promotion(*self.clients(), wanted).run(wait_s, **options))

    def is_open(self):
        return not self.run(imports.sources(self.new, ["t"]))
