"""How partitions are shared: evenly, and with as few moves as possible."""

from random import Random

import pytest

from partitions.broker.coordinators.groups.assigned.assignors import (
    Subscriber,
    assign_range,
    assign_uniform,
)
from partitions.broker.coordinators.groups.assigned.members import NOTHING

A, B, C = b"a", b"b", b"c"


def test_ranges_of_topics_of_the_same_size_are_the_same() -> None:
    both = frozenset([A, B])
    members = [Subscriber("x", None, both), Subscriber("y", None, both), Subscriber("z", "i", both)]
    found = assign_range(members, {A: 4, B: 4})
    assert found == {
        "z": {(A, 0), (A, 1), (B, 0), (B, 1)},  # static members come first
        "x": {(A, 2), (B, 2)},
        "y": {(A, 3), (B, 3)},
    }


def test_ranges_are_for_subscribers_only() -> None:
    members = [Subscriber("x", None, frozenset([A])), Subscriber("y", None, frozenset([A, B]))]
    found = assign_range(members, {A: 1, B: 2})
    assert found == {"x": {(A, 0)}, "y": {(B, 0), (B, 1)}}


@pytest.mark.parametrize("seed", range(30))
def test_uniform_shares_are_equal_and_move_little(seed: int) -> None:
    random = Random(seed)
    topics = frozenset([A, B, C])
    sizes = {topic: random.randint(1, 30) for topic in topics}
    total = sum(sizes.values())
    shares = {"m0": NOTHING}
    for number in range(1, 40):
        before = dict(shares)
        if random.random() < 0.6 or len(shares) == 1:
            shares[f"m{number}"] = NOTHING
        else:
            del shares[random.choice(sorted(shares))]
        kept = sum(map(len, shares.values()))
        members = [Subscriber(name, None, topics, share) for name, share in shares.items()]
        shares = assign_uniform(members, sizes)
        counts = sorted(map(len, shares.values()))
        assert counts[-1] - counts[0] <= 1
        assert sum(counts) == total == len(frozenset().union(*shares.values()))
        moved = sum(len(share - shares.get(name, NOTHING)) for name, share in before.items())
        if len(shares) > len(before):
            assert moved <= len(shares[f"m{number}"])
        else:
            assert moved == total - kept


@pytest.mark.parametrize("seed", range(30))
def test_uniform_with_different_subscriptions(seed: int) -> None:
    """Nobody could take a partition from a member that has two more."""
    random = Random(seed)
    names = [bytes([number]) for number in range(6)]
    sizes = {topic: random.randint(1, 9) for topic in names}
    members = [
        Subscriber(f"m{number}", None, frozenset(random.sample(names, random.randint(1, 6))))
        for number in range(8)
    ]
    shares = assign_uniform(members, sizes)
    subscribed = frozenset().union(*[member.topics for member in members])
    assert sum(map(len, shares.values())) == sum(sizes[topic] for topic in subscribed)
    for giver in members:
        for topic, _ in shares[giver.member_id]:
            assert topic in giver.topics
            for taker in members:
                if topic in taker.topics:
                    assert len(shares[giver.member_id]) - len(shares[taker.member_id]) <= 1
    again = [member._replace(assigned=shares[member.member_id]) for member in members]
    assert assign_uniform(again, sizes) == shares
