"""Decides when a group's epoch, or a classic group's generation, starts again.

It rises with each rebalance, and has 32 bits in records and responses. It also fences members, so
it cannot simply wrap: it starts again when the group has no members, or has fenced them.
"""

from typing import Final

FIRST_EPOCH: Final = 1
"""The lowest epoch of a group. In a heartbeat, epoch 0 means joining."""
EMPTY_EPOCH_MAX: Final = 2**23
"""An empty group starts again above this epoch, because librdkafka breaks at 2**24."""
EPOCH_MAX: Final = 2**31 - 2**20
"""Above this epoch, a group with members starts again too."""


def must_restart(epoch: int, *, is_empty: bool) -> bool:
    """Return whether a group must start again, instead of using this epoch."""
    return epoch > (EMPTY_EPOCH_MAX if is_empty else EPOCH_MAX)
