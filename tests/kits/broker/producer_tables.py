"""Logs whose tables of producers are saved seldom."""

from random import Random

import pytest

from partitions.broker.storage.log import segment_producers
from partitions.protocol.log_config import LogConfig
from raftlog.testing.disk import VirtualDisk
from tests.kits.broker.storage import Modelled, trim


def all_tables_are_large(patch, batches_per_producer):
    patch.setattr(segment_producers, "SMALL_TABLE", 0)
    patch.setattr(segment_producers, "BATCHES_PER_PRODUCER", batches_per_producer)


def commit(model):
    model.committed = model.last.index
    model.log.committed(model.last.index, model.last.offset)


def write(model, producers, *, rolls=False):
    for producer in producers:
        sequence = model.sequences[producer] = model.sequences.get(producer, -1) + 1
        model.append(model.make(producer=(producer, 0, sequence)))
        if rolls:
            model.log.roll()


def with_one_table():
    """Ten segments with a batch each, of which two are trimmed. Only one has a table."""
    model = Modelled(VirtualDisk(Random(2)), LogConfig())
    with pytest.MonkeyPatch.context() as patch:
        for producer in range(10):
            all_tables_are_large(patch, 0 if producer == 5 else 1000)
            write(model, [producer % 7], rolls=True)
        commit(model)
        trim(model, 2)
        model.save()
    return model
