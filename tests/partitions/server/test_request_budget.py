"""The budget for requests: who gets space, in what order, and never more than there is."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.server.request_budget import (
    CONTENDED_READ_BYTES,
    ORDINARY_BYTES,
    READ_BYTES,
    SMALL_BYTES,
    RequestBudget,
)

MIB = 1024 * 1024
LIMIT = 256 * MIB
LARGE = 60 * MIB


class Frame:
    """One asker with the frame it wants to send."""

    def __init__(self, budget: RequestBudget, size: int, address: str = "") -> None:
        """`address`: one of its own if none is given."""
        self.budget = budget
        self.address = address or f"address {id(self)}"
        self.size = size
        self.has_space = budget.acquire(self, size)
        self.waits = not self.has_space

    def granted(self) -> None:
        assert self.waits, "granted twice"
        self.has_space, self.waits = True, False

    def leave(self) -> None:
        if self.waits:
            self.budget.cancel(self, self.size)
        else:
            self.budget.release(self.size, self.address)
        self.has_space = self.waits = False


def test_space_is_given_in_the_order_of_asking() -> None:
    budget = RequestBudget(LIMIT)
    frames = [Frame(budget, LARGE) for _ in range(6)]
    assert [f.has_space for f in frames] == [True, True, False, False, False, False]
    frames[1].leave()
    assert [f.has_space for f in frames] == [True, False, True, False, False, False]
    frames[3].leave()  # one that waits
    frames[0].leave()
    assert [f.has_space for f in frames] == [False, False, True, False, True, False]
    for frame in frames[2], frames[4], frames[5]:
        frame.leave()
    assert budget.statistics() == (0, 0, 0)
    assert budget.read_bytes == READ_BYTES


def test_nobody_overtakes_within_a_size() -> None:
    """Else a stream of smaller frames would keep a larger one waiting for ever."""
    budget = RequestBudget(LIMIT)
    first = Frame(budget, 100 * MIB)
    larger, smaller = Frame(budget, 100 * MIB), Frame(budget, 3 * MIB)
    assert larger.waits
    assert smaller.waits
    first.leave()
    assert larger.has_space
    assert smaller.has_space


def test_the_largest_frames_keep_no_others_waiting() -> None:
    budget = RequestBudget(LIMIT)
    for _ in range(40):
        Frame(budget, 90 * MIB)
    assert Frame(budget, MIB).has_space
    assert Frame(budget, 100).has_space
    for _ in range(60):
        Frame(budget, ORDINARY_BYTES)
    assert Frame(budget, ORDINARY_BYTES).waits
    assert Frame(budget, SMALL_BYTES).has_space


def test_a_frame_larger_than_its_share_passes_alone() -> None:
    budget = RequestBudget(1024)
    first, second = Frame(budget, ORDINARY_BYTES), Frame(budget, ORDINARY_BYTES)
    assert (first.has_space, second.has_space) == (True, False)
    first.leave()
    assert second.has_space


def test_one_address_holds_no_more_than_half_and_others_get_in_at_once() -> None:
    budget = RequestBudget(LIMIT)
    slow = [Frame(budget, ORDINARY_BYTES, "slow") for _ in range(100)]
    assert sum(frame.has_space for frame in slow) == 12, "24 of 48 MiB"
    others = [Frame(budget, ORDINARY_BYTES, f"other {n % 3}") for n in range(12)]
    assert all(frame.has_space for frame in others)
    assert not budget.delays_others("other 1", ORDINARY_BYTES), "slow waits for itself"
    assert budget.delays_others("slow", ORDINARY_BYTES)
    assert not budget.delays_others("slow", SMALL_BYTES)
    assert Frame(budget, ORDINARY_BYTES, "late").waits
    assert budget.delays_others("other 1", ORDINARY_BYTES)


def test_addresses_get_space_in_turn() -> None:
    budget = RequestBudget(LIMIT)
    held = [Frame(budget, ORDINARY_BYTES) for _ in range(24)]
    many = [Frame(budget, ORDINARY_BYTES, "many") for _ in range(50)]
    few = [Frame(budget, ORDINARY_BYTES, "few") for _ in range(2)]
    for frame in held[:4]:
        frame.leave()
    assert sum(frame.has_space for frame in many) == 2
    assert all(frame.has_space for frame in few)
    assert all(frame.has_space for frame in many[:2]), "in the order of asking"


def test_a_frame_larger_than_half_passes_though_its_address_may_have_no_more() -> None:
    budget = RequestBudget(LIMIT)
    first, second = Frame(budget, 90 * MIB, "a"), Frame(budget, 3 * MIB, "a")
    assert (first.has_space, second.has_space) == (True, False)
    assert Frame(budget, 3 * MIB, "b").has_space
    first.leave()
    assert second.has_space


def test_little_is_read_ahead_while_anybody_waits() -> None:
    budget = RequestBudget(LIMIT)
    first, second = Frame(budget, 90 * MIB), Frame(budget, 90 * MIB)
    assert budget.read_bytes == CONTENDED_READ_BYTES
    assert budget.is_contended
    second.leave()
    assert budget.read_bytes == READ_BYTES
    budget.hold(budget.unanswered_max)
    assert budget.read_bytes == CONTENDED_READ_BYTES
    third = Frame(budget, 90 * MIB)
    budget.answered(1)
    assert budget.read_bytes == CONTENDED_READ_BYTES, "one reason is left"
    first.leave()
    assert third.has_space
    assert budget.read_bytes == READ_BYTES


def test_more_back_than_was_given_is_a_bug() -> None:
    budget = RequestBudget(LIMIT)
    with pytest.raises(AssertionError):
        budget.release(10, "a")


SIZES = (1, 100, SMALL_BYTES, SMALL_BYTES + 1, MIB, ORDINARY_BYTES, 3 * MIB, 40 * MIB, 100 * MIB)


def check(frames: list[Frame], address: str, half: int) -> Frame | None:
    """The first of the address that waits, if its address may have more."""
    mine = [f for f in frames if f.address == address]
    granted = [f for f in mine if f.has_space]
    used = sum(f.size for f in granted)
    assert used <= half or len(granted) == 1
    waiting = mine[len(granted) :]
    assert all(f.waits for f in waiting), "overtaken by one of its own address"
    return waiting[0] if waiting and (not used or used + waiting[0].size <= half) else None


@given(st.integers(0, 2**32))
def test_it_agrees_with_a_list_and_always_moves(seed: int) -> None:
    random = Random(seed)
    budget, limit = RequestBudget(LIMIT), LIMIT
    shares = {0: limit // 16, 1: 3 * limit // 16, 2: limit // 2}
    frames: list[Frame] = []
    for _ in range(120):
        if frames and random.random() < 0.45:
            frames.pop(random.randrange(len(frames))).leave()
        else:
            frames.append(Frame(budget, random.choice(SIZES), random.choice("abc")))
        for kind, share in shares.items():
            mine = [f for f in frames if (f.size > SMALL_BYTES) + (f.size > ORDINARY_BYTES) == kind]
            used = sum(f.size for f in mine if f.has_space)
            assert used <= share
            heads = [head for address in "abc" if (head := check(mine, address, share // 2))]
            assert not heads or any(used + f.size > share for f in heads), "there is space"
        assert budget.is_contended == any(f.waits for f in frames)
    while frames:  # whoever has space finishes: then all do
        done = next(f for f in frames if f.has_space)
        frames.remove(done)
        done.leave()
    assert budget.statistics() == (0, 0, 0)
