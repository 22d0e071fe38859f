"""The final reads cover all that a workload has written."""

from collections import Counter
from random import Random

import pytest

from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, RUN, Op
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.bases import REPEATED_READS, ReadsAll
from jepsen.workloads.watch import WatchWorkload
from jepsen.workloads.workers import LAST_S
from tests.jepsen.checkers.histories import history
from tests.jepsen.workloads.loop import Loop, sound

BEGUN, DONE = Op(INFO, NEMESIS, RUN), Op(INFO, NEMESIS, RUN, "done")


@pytest.mark.parametrize("name", ["register", "long-fork", "rw-register", "append", "bank"])
@pytest.mark.parametrize("is_lost", [False, True])
def test_the_loss_of_the_oldest_key_shows(name, is_lost):
    workload, state = WORKLOADS[name](), sound(name)
    last = workload.last

    def lose_before_last(process):
        workload.last = last
        if is_lost:
            state.rows = dict(list(state.rows.items())[1:])
        return last(process)

    workload.last = lose_before_last
    ops = Loop(workload, state, calls=800).run(Random(1))
    assert judging.judge([BEGUN, *ops, DONE], WORKLOADS[name]()).valid is not is_lost


class Numbers(ReadsAll):
    def final_reads(self):
        return [("read", number) for number in range(1000)]


@pytest.mark.parametrize("seed", range(5))
def test_unreliable_clients_share_the_reads_and_come_to_an_end(seed):
    workload, random, processes = Numbers(), Random(seed), [0, 1, 2]
    read = Counter()
    while processes:
        process = processes.pop(random.randrange(len(processes)))
        if wanted := workload.last(process):
            outcome = random.choice((OK, OK, FAIL, INFO))
            workload.ended(Op(outcome, process, *wanted))
            read[wanted[1]] += outcome == OK
            processes.append(process + 3 * (outcome == INFO))
    assert read == {number: 1 + 3 * (number >= 1000 - REPEATED_READS) for number in range(1000)}


@pytest.mark.parametrize(("key", "valid"), [(1, True), (2, None)])
def test_a_key_that_no_final_read_got_is_doubted(key, valid):
    ops = history("0 ok write [1, 1]; 0 ok write [2, 1]; 1 ok read [1, 1]")
    ops[-2] = ops[-2]._replace(value=[1, None])
    given_up = Op(INVOKE, 2, "read", [key, None])
    assert judging.judge([BEGUN, *ops, given_up, DONE], WORKLOADS["register"]()).valid is valid


def test_the_final_watch_begins_at_the_start_unless_the_store_has_discarded_that():
    workload = WatchWorkload()
    for revision in range(1, 51):
        workload.ended(Op(OK, 0, "watch", {"revision": revision, "events": []}))
    assert workload.last(1) == ("watch", 0)
    workload.ended(Op(FAIL, 1, "watch", 0))
    assert workload.last(1) == ("watch", 31)


def test_a_final_watch_that_catches_up_slowly_skips_ahead():
    workload = WatchWorkload()
    for revision in range(1, 1001):
        workload.ended(Op(OK, 0, "watch", {"revision": revision, "events": []}))
    seconds = 0
    while wanted := workload.last(1):
        seconds += 1
        workload.ended(Op(OK, 1, "watch", {"revision": wanted[1] + 5}, seconds * 10**9))
    assert 10 < seconds < LAST_S


@pytest.mark.parametrize(
    ("reads", "valid"),
    [
        ([(1, 1, 1), (1, 0, None)], False),
        ([(1, 1, None), (1, 0, None)], True),
        ([(1, 1, 1), (2, 0, None)], True),
        ([(2, 0, 1), (1, 1, 1), (1, 0, None)], True),
    ],
    ids=["lost", "all nodes lag", "one node lags", "a client changes its node"],
)
def test_long_fork_does_not_take_a_stale_read_for_a_loss(reads, valid):
    """Each final read has its process, key and value. The keys 0 and 1 were written in turn."""
    calls = [(0, ["w", key, 1]) for key in (2, 3, 4)] + [(0, ["r", 4, 1])]
    calls += [(0, ["w", 0, 1]), (0, ["w", 1, 1])]
    calls += [(process, ["r", key, value]) for process, key, value in reads]
    ops = [Op(kind, process, "txn", [part]) for process, part in calls for kind in (INVOKE, OK)]
    assert WORKLOADS["long-fork"]().judge([BEGUN, *ops, DONE]).valid is valid
