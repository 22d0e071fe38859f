"""The controller's list of pending operations, on its way through a broker of either release."""

import cbor2

from metadata.cluster.reconciling.listing import ListedOperation, decode_rows, encode_rows
from metadata.cluster.reconciling.problems import NO_MAJORITY, Cause, Problem

ROWS = [
    ListedOperation("decommission", 3, is_done=True),
    ListedOperation("replace", 4, problem=Problem("broker 4 runs again: stop it")),
    ListedOperation(
        "refill", 5, partitions_stuck=1, problem=NO_MAJORITY._replace(partition=("a-1", 2))
    ),
    ListedOperation("move", -1, "t", 0, problem=NO_MAJORITY),
]


def received(values):
    rows = decode_rows(cbor2.loads(cbor2.dumps(values)))
    return [row._replace(brokers=tuple(row.brokers)) for row in rows]


def test_a_cause_does_not_depend_on_its_text():
    reworded = [ListedOperation("move", problem=Problem("too few are left", Cause.NO_MAJORITY))]
    assert received(encode_rows(ROWS + reworded)) == ROWS + reworded


def test_a_row_has_the_keys_and_the_sentence_that_other_releases_expect():
    assert encode_rows(ROWS)["wishes"][2] == {
        "kind": "refill",
        "broker_id": 5,
        "topic": "",
        "partition": -1,
        "brokers": (),
        "partitions_left": -1,
        "partitions_stuck": 1,
        "problem": "a-1-2: it has no majority of its replicas",
        "is_done": False,
    }


def test_a_cause_of_a_later_release_is_another_one():
    assert Cause("not_invented_yet") is Cause.OTHER
