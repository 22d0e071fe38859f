"""Empty and filled logs on simulated disks."""

from random import Random

from partitions.broker.storage import FileLimits
from partitions.protocol.log_config import LogConfig
from raftlog.testing.disk import VirtualDisk
from raftlog.types import EntryKind
from tests.kits.broker.storage import PATH, TINY, Modelled, append_some


def fresh(seed: int = 1, config: LogConfig = TINY) -> Modelled:
    """An empty log on an empty disk."""
    limits = FileLimits(idle=2, pinned=seed // 2 % 2) if seed % 2 else None
    return Modelled(VirtualDisk(Random(seed)), config, limits)


def filled(seed: int = 1, rounds: int = 12) -> Modelled:
    """Several segments with every kind of entry in them."""
    model, random = fresh(seed), Random(seed)
    model.append(model.make(EntryKind.NOOP))
    for number in range(rounds):
        append_some(model, random, 3)
        if number % 3 == 1:
            model.append(model.make(EntryKind.CONFIG))
            model.append(model.make(EntryKind.CONTROL))
            model.term += 1
            model.append(model.make(EntryKind.NOOP))
    return model


def segment_files(model: Modelled) -> list[str]:
    """Names of the segments' batch files."""
    return [name for name in model.disk.listdir(PATH) if name.endswith(".log")]
