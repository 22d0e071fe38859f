"""A read waits a moment for open transactions, and only for those."""

from __future__ import annotations

import pytest

from partitions.tools.admin import open_transactions
from partitions.tools.admin.open_transactions import await_stable_offsets, cut_short_warning


def test_without_an_open_transaction_nothing_is_asked_again():
    assert await_stable_offsets({0: 5, 1: 7}, {0: 5, 1: 6}, pytest.fail) == []


def test_the_end_moves_on_when_a_short_transaction_ends(monkeypatch):
    monkeypatch.setattr(open_transactions, "PATIENCE_S", 600)
    ends, answers = {0: 2, 1: 7}, iter([{0: 2}, {0: 6}])
    assert await_stable_offsets(ends, {0: 5, 1: 7}, lambda behind: next(answers)) == []
    assert ends == {0: 6, 1: 7}


def test_a_warning_counts_what_it_does_not_name():
    warning = cut_short_warning({("t", partition): 3 for partition in range(12)})
    assert "t partition 9 from offset 3, and 2 more;" in warning
