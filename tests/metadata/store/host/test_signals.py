"""Stores that wait to open share one handler of each signal, and leave none behind."""

import signal
from itertools import permutations

import pytest

from metadata.store.host.signals import on_termination


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_overlapping_waits_end_in_any_order(order):
    heard = []

    def own(*_):
        heard.append("own")

    blocks = {n: on_termination(lambda _, n=n: heard.append(n)) for n in range(3)}
    before = signal.signal(signal.SIGTERM, own)
    try:
        for block in blocks.values():
            block.__enter__()
        for ended in order:
            blocks.pop(ended).__exit__(None, None, None)
            heard.clear()
            signal.raise_signal(signal.SIGTERM)
            assert heard == ["own", *blocks]
        assert signal.getsignal(signal.SIGTERM) is own
    finally:
        signal.signal(signal.SIGTERM, before)
