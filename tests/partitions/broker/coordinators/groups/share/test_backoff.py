"""Records of a share group pause between their deliveries."""

from random import Random

import pytest

from partitions.broker.coordinators.groups.share import idle_partitions
from partitions.broker.coordinators.groups.share.share_partition import (
    Acknowledgement,
    AcknowledgeType,
    DurableState,
    ShareLimits,
    SharePartition,
)
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.protocol.redelivery_backoff import RedeliveryBackoff
from tests.partitions.broker.coordinators.groups.share.share_partition import fetch, new

BACKOFF = RedeliveryBackoff(first_us=1000, max_us=5000, factor=2.0)
_, ACCEPT, RELEASE, REJECT, _, UNUSED = AcknowledgeType


def end(window: SharePartition, first: int, last: int, kind: int, now_us: int = 0) -> None:
    window.acknowledge("a", now_us, [Acknowledgement(first, last, [kind])])


def with_a_pause(**limits: int) -> SharePartition:
    """Record 0 was released at time 0, and 1 to 9 are accepted."""
    window = new(backoff=BACKOFF, **limits)
    fetch(window, records=10)
    end(window, 0, 0, RELEASE)
    end(window, 1, 9, ACCEPT)
    return window


def test_pauses_grow_to_their_maximum_and_jitter_only_lengthens_them() -> None:
    assert [BACKOFF.pause_us(n) for n in (1, 2, 3, 4, 25)] == [1000, 2000, 4000, 5000, 5000]
    assert [BACKOFF.pause_us(n, 1.0) for n in (1, 25)] == [1200, 6000]
    assert RedeliveryBackoff(1000, 10, 2.0).pause_us(3) == 1000


@pytest.mark.parametrize("how", ["released", "lock ended", "member left"])
def test_a_failed_delivery_is_followed_by_a_pause(how: str) -> None:
    window = new(backoff=BACKOFF, lock_us=50)
    fetch(window, records=10)
    if how == "released":
        end(window, 0, 9, RELEASE, 50)
    else:
        assert window.expire(50) if how == "lock ended" else window.release("a", 50)
    assert (window.deadline, window.in_backoff(50), window.next_offset()) == (1050, 10, 10)
    assert not window.end_pauses(1049)
    assert window.end_pauses(1050)
    assert fetch(window, records=10) == [(0, 9, 2)]


def test_an_unused_delivery_and_the_last_one_are_not() -> None:
    window = new(backoff=BACKOFF, deliveries=1, dead_letters=True)
    fetch(window, records=10)
    end(window, 0, 4, UNUSED)
    end(window, 5, 9, RELEASE)
    window.decide(window.take_undecided(), 0)
    assert (window.deadline, window.next_offset()) == (None, 0)
    assert [each[:2] for each in window.failed] == [(5, 9)]


def test_accepted_records_behind_a_pausing_one_do_not_fill_the_window() -> None:
    window = with_a_pause(record_locks=20)
    for first in range(10, 1000, 10):
        assert fetch(window, records=10)[-1][1] == first + 9
        end(window, first, first + 9, ACCEPT)
    assert (window.start, window.done, len(window)) == (0, 999, 3)


def test_pausing_records_do() -> None:
    window = new(backoff=BACKOFF, record_locks=10)
    fetch(window)
    end(window, 0, 9, RELEASE)
    assert window.next_offset() is None


def test_a_new_backoff_shortens_pauses_and_lengthens_none() -> None:
    window = with_a_pause()
    for first_us, deadline in ((9000, 1000), (100, 110), (0, None)):
        assert window.adopt(ShareLimits(backoff=RedeliveryBackoff(first_us)), 10)
        assert window.deadline == deadline
    assert window.next_offset() == 0


def test_without_a_backoff_no_random_number_is_drawn() -> None:
    window = SharePartition(with_a_pause().durable(), ShareLimits(), chance=lambda: 1 / 0)
    assert fetch(window, records=1) == [(0, 0, 2)]
    end(window, 0, 0, RELEASE)
    assert window.next_offset() == 0


@pytest.mark.parametrize("seed", range(10))
def test_no_record_returns_early_or_never_whatever_leaders_come(seed: int) -> None:
    random, limits = Random(seed), ShareLimits(record_locks=40, deliveries=4, backoff=BACKOFF)
    window = SharePartition(DurableState(0), limits, chance=random.random)
    not_before: dict[int, int] = {}
    again = 0
    for now_us in range(0, 100_000, 250):
        if random.random() < 0.02:
            window = SharePartition(window.durable(), limits, now_us=now_us, chance=random.random)
        window.end_pauses(now_us)
        for first, last, deliveries in fetch(window, records=random.randint(1, 15)):
            for offset in range(first, last + 1):
                assert now_us >= not_before.get(offset, 0)
                again += deliveries > 1
                end(window, offset, offset, random.choice([ACCEPT, RELEASE]), now_us)
                not_before[offset] = now_us + BACKOFF.pause_us(deliveries)
        window.decide(window.take_undecided(), now_us)
    assert again > 100 and window.start > 100


def test_which_windows_without_members_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idle_partitions, "RESTING_MAX", 4)
    kept, window = idle_partitions.RestingWindows(), with_a_pause()
    keys = [ShareKey("g", bytes(16), number) for number in range(5)]
    for key in keys:
        kept.keep(key, 1, window)
    kept.forget(bytes(16), 1)
    assert [key for key, _ in kept] == keys[2:]
    assert kept.take(keys[2], 2, window.durable()) is None, "there was another leader"
    assert kept.take(keys[3], 1, DurableState(0)) is None, "the offsets were reset"
    assert kept.take(keys[4], 1, window.durable()) is window
