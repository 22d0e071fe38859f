"""The final reads cover all that a workload has written."""

from collections import Counter
from random import Random

import pytest

from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, RUN, Op
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.bases import REPEATED_READS, ReadsAll
from jepsen.workloads.watch import WatchWorkload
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
