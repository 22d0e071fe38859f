"""The health of the brokers' store, and when it still needs a broker."""

import pytest

from partitions.clients.tools.admin.store import BrokerStoreView, obstacle, problems


def seen(voters, serving=None, leader=3, term=2) -> BrokerStoreView:
    return BrokerStoreView(leader, term, 9, voters, (), frozenset(serving or voters))


@pytest.mark.parametrize(
    ("views", "said"),
    [
        ({}, []),
        ({3: seen((3, 4, 5)), 1: seen((1, 2, 3), (1,), None, term=1)}, []),
        ({3: seen((3, 4, 5), (3, 4))}, ["lacks 5"]),
        ({3: seen((1, 2, 3))}, ["is following"]),
        (
            {3: seen((1, 2, 3), (3,), None), 4: BrokerStoreView()},
            ["no leader, 1 of its voters 1,2,3"],
        ),
        ({4: BrokerStoreView()}, ["no broker that responds has a copy"]),
        (
            {3: seen((3, 4, 5), (3, 4)), 5: BrokerStoreView(damage="bits")},
            ["5 is damaged", "lacks 5"],
        ),
    ],
)
def test_problems(views, said) -> None:
    found = problems(views, (3, 4, 5), follows=True)
    assert all(text in problem for text, problem in zip(said, found, strict=True))


@pytest.mark.parametrize(
    ("views", "voters", "follows", "said"),
    [
        ({}, (2, 3, 4), True, ""),
        ({3: seen((2, 3, 4))}, (2, 3, 4), True, ""),
        ({3: seen((1, 2, 3))}, (2, 3, 4), True, "not caught up"),
        ({3: seen((1, 2, 3))}, (2, 3, 4), False, ""),
        ({3: seen((1, 2, 3))}, (3, 4, 5), False, "cluster upgrade"),
        ({3: seen((1, 2, 3), (1, 3))}, (2, 3, 4), False, "needs it for a majority"),
        ({1: seen((1, 2, 3), (1,), None)}, (2, 3, 4), True, "no leader"),
        ({3: seen((1, 2, 3), (3,), None)}, (2, 3, 4), True, ""),  # it is gone already
    ],
)
def test_whether_broker_1_may_be_stopped(views, voters, follows, said) -> None:
    found = obstacle(1, views, voters, follows=follows)
    assert said in found
    assert bool(found) == bool(said)
