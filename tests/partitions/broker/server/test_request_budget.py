"""The budget for requests: who gets space, in what order, and never more than there is."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.broker.server.request_budget import (
    CONTENDED_READ_BYTES,
    ORDINARY_BYTES,
    READ_BYTES,
    REDUCED_LOAN_US,
    SMALL_BYTES,
    RequestBudget,
)
from partitions.broker.server.upload_speed import BEST, NEW, PROVEN, STEP_BYTES

MIB = 1024 * 1024
LIMIT = 256 * MIB
LARGE = 60 * MIB


class Frame:
    """One asker with the frame it wants to send."""

    def __init__(self, budget: RequestBudget, size: int, address: str = "", now_us=0) -> None:
        """`address`: one of its own if none is given."""
        self.budget = budget
        self.address = address or f"address {id(self)}"
        self.size = size
        self.request = budget.acquire(self, size, now_us)
        self.has_left = False

    @property
    def has_space(self) -> bool:
        return not self.has_left and self.request.reserved == self.size

    @property
    def waits(self) -> bool:
        return not self.has_left and not self.has_space

    def granted(self) -> None:
        assert not self.has_left

    def step(self, rating: int) -> bool:
        """Ask for twice as much, unless it has all or has asked already."""
        if asks := self.waits and not self.request.step:
            self.budget.extend(self.request, max(STEP_BYTES, 2 * self.request.reserved), rating)
        return asks

    def leave(self) -> None:
        self.has_left = True
        self.budget.release(self.request)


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


def test_one_address_leaves_half_a_share_and_others_get_in_at_once() -> None:
    budget = RequestBudget(LIMIT)
    slow = [Frame(budget, ORDINARY_BYTES, "slow") for _ in range(100)]
    assert sum(frame.has_space for frame in slow) == 60, "half of 16 MiB, and a loan of 112"
    others = [Frame(budget, ORDINARY_BYTES, f"other {n % 3}") for n in range(4)]
    assert all(frame.has_space for frame in others)
    assert not budget.delays_others("other 1", ORDINARY_BYTES), "slow waits for itself"
    assert budget.delays_others("slow", ORDINARY_BYTES)
    assert not budget.delays_others("slow", SMALL_BYTES)
    assert Frame(budget, ORDINARY_BYTES, "late").waits
    assert budget.delays_others("other 1", ORDINARY_BYTES)


def test_addresses_get_space_in_turn() -> None:
    budget = RequestBudget(LIMIT)
    held = [Frame(budget, ORDINARY_BYTES) for _ in range(64)]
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
    frame = Frame(budget, 10)
    frame.leave()
    with pytest.raises(AssertionError):
        frame.leave()


def test_the_largest_request_gets_back_what_was_lent() -> None:
    budget = RequestBudget(128 * MIB)
    crowd = [Frame(budget, MIB) for _ in range(64)]
    large = Frame(budget, 8 * MIB)
    assert large.has_space, "not all of the share is lent"
    large.leave()
    largest = Frame(budget, 100 * MIB)
    assert budget.delays_others(crowd[0].address, MIB)
    for _ in range(56):
        assert largest.waits
        crowd.append(Frame(budget, MIB))
        crowd.pop(0).leave()
    assert largest.has_space


@pytest.mark.parametrize(
    ("first_mib", "later_mib", "slow_mib"), [(3, [20, 20], 24), (50, [50], 16), (100, [100], 8)]
)
def test_slow_uploads_do_not_borrow_from_a_known_producer_of_large_requests(
    first_mib, later_mib, slow_mib
):
    budget = RequestBudget(128 * MIB)
    Frame(budget, first_mib * MIB).leave()
    crowd = [Frame(budget, MIB) for _ in range(100)]
    assert sum(frame.has_space for frame in crowd) == slow_mib
    later = [Frame(budget, size * MIB) for size in later_mib]
    assert all(frame.has_space for frame in later)
    for frame in later:
        frame.leave()
    Frame(budget, 3 * MIB, now_us=REDUCED_LOAN_US - 1).leave()
    Frame(budget, MIB, now_us=REDUCED_LOAN_US).leave()
    assert sum(frame.has_space for frame in crowd) == 24
    Frame(budget, MIB, now_us=2 * REDUCED_LOAN_US).leave()
    assert sum(frame.has_space for frame in crowd) == 64


def test_early_grants_leave_the_queue_every_fourth_turn() -> None:
    budget = RequestBudget(LIMIT)
    held, slow, early = [[Frame(budget, MIB) for _ in range(count)] for count in (128, 3, 9)]
    for frame in early * 4:
        frame.step(NEW)
    for frame in held[:8]:
        frame.leave()
    assert [frame.has_space for frame in slow] == [True, True, False]
    assert sum(frame.has_space for frame in early) == 6


def test_a_fast_client_does_not_use_up_the_turn_of_its_address() -> None:
    budget = RequestBudget(LIMIT)
    held = [Frame(budget, MIB) for _ in range(128)]
    slow, _, fast = [Frame(budget, MIB, address) for address in "aba"]
    while fast.step(BEST):
        pass
    assert fast.has_space
    fast.leave()
    held[0].leave()
    assert slow.has_space


@pytest.mark.parametrize("rating", [NEW, PROVEN, BEST - 1])
def test_no_crowd_takes_what_is_kept_for_a_better_rating(rating: int) -> None:
    budget = RequestBudget(128 * MIB)
    crowd = [Frame(budget, 100_000) for _ in range(1500)]
    while sum(frame.step(rating) for frame in crowd):
        pass
    fast = Frame(budget, ORDINARY_BYTES)
    while fast.step(rating + 1):
        pass
    assert fast.has_space
    assert crowd[-1].waits


@pytest.mark.parametrize("seed", range(5))
def test_fast_clients_all_finish_although_no_grant_comes_back(seed: int) -> None:
    random, budget = Random(seed), RequestBudget(32 * MIB)
    for _ in range(16):
        Frame(budget, MIB)
    frames = [Frame(budget, random.randint(100_000, ORDINARY_BYTES)) for _ in range(100)]
    while frames:
        frame = random.choice([each for each in frames if not each.request.step])
        if not frame.step(BEST):
            frames.remove(frame)
            frame.leave()
        assert budget.statistics().granted_bytes <= 24 * MIB


SIZES = (1, 100, SMALL_BYTES, SMALL_BYTES + 1, MIB, ORDINARY_BYTES, 3 * MIB, 40 * MIB, 100 * MIB)


def check(frames: list[Frame], kind: int) -> int:
    """Return the granted bytes of a size class, in which nobody has overtaken its own address."""
    mine = [f for f in frames if (f.size > SMALL_BYTES) + (f.size > ORDINARY_BYTES) == kind]
    for address in "abc":
        waits = [
            f.waits for f in mine if f.address == address and (f.waits or f.request.is_granted)
        ]
        assert waits == sorted(waits) or kind == 1, "only steps lead to early grants"
    return sum(f.size for f in mine if f.request.is_granted)


@given(st.integers(0, 2**32))
def test_it_agrees_with_a_list_and_always_moves(seed: int) -> None:
    random = Random(seed)
    part = random.choice((2, 16)) * MIB
    budget, sizes = RequestBudget(16 * part), [size for size in SIZES if size <= 8 * part]
    frames: list[Frame] = []
    for _ in range(120):
        if frames and random.random() < 0.3:
            frames.pop(random.randrange(len(frames))).leave()
        else:
            frames.append(Frame(budget, random.choice(sizes), random.choice("abc")))
        for frame in frames:
            frame.step(random.randint(0, BEST))
        small, ordinary, large = [check(frames, kind) for kind in range(3)]
        steps = sum(f.request.reserved for f in frames if not f.request.is_granted)
        assert small <= part
        assert max(part, ordinary) + large <= 9 * part
        assert steps <= 4 * part
        assert budget.statistics().granted_bytes == small + ordinary + large + steps
        assert budget.is_contended == any(f.request.is_queued for f in frames)
    while frames:  # whoever has space finishes: then all do
        done = next(f for f in frames if f.has_space)
        frames.remove(done)
        done.leave()
    assert budget.statistics() == (0, 0, 0)
