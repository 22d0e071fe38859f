"""A log whose segments are in the object store."""

from tests.kits.broker.tiered import LARGE, Tiered

MIB = 1024 * 1024


def remote_log(segments, batches, size):
    model = Tiered(LARGE)
    for _ in range(segments):
        model.fill(batches, size=size)
    model.move_all()
    return model
