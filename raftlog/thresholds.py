"""Declares the sizes and counts at which the code switches to another path, so that simulations can
shrink them.

    MANY_GROUPS = threshold(256, tiny=(1, 4))

In production this is a plain number. Simulations replace it by one of the tiny values, so that rare
paths become common (`raftlog.testing.thresholds`). The code must be correct with each of them, in
any combination with those of other thresholds.

A threshold is a global of its module and not `Final`, which the compiler would inline. Use it only
in the bodies of functions: a default argument or a derived constant would keep the usual value.
"""


def threshold(usual: int, *, tiny: tuple[int, ...]) -> int:
    """Return `usual`, the value for production. Simulations parse their replacements `tiny` from
    the source, so those must be literals."""
    return usual
