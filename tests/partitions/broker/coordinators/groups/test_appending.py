"""What is read from the log of groups is always what was committed."""

import pytest

from tests.partitions.broker.coordinators.groups.appending import Partition

SEEDS = range(20)
STEPS = 1000


def run(seed: int, *, refusing: float = 0.0) -> Partition:
    work = Partition(seed)
    random = work.random
    for _ in range(STEPS):
        work.log.refusing = refusing
        choice = random.random()
        if choice < 0.3:
            work.change()
        elif choice < 0.35:
            work.change_in_transaction()
        elif choice < 0.55:
            work.reactor.settle()
        elif choice < 0.75:
            work.reactor.advance(random.randrange(20_000))
        else:
            work.log.commit_first()
    work.log.refusing = 0.0
    work.reactor.settle()
    while work.log.entries or work.reactor.armed:
        work.reactor.advance(20_000)
        work.reactor.settle()
        work.log.commit_first()
    work.check()
    return work


@pytest.mark.parametrize("refusing", [0.0, 0.1])
def test_what_is_read_from_the_log_is_what_was_committed(refusing: float) -> None:
    for seed in SEEDS:
        run(seed, refusing=refusing)
