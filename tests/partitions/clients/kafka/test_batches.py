"""Many entries in few requests."""

import pytest

from partitions.clients.kafka import (
    Address,
    Client,
    ClientError,
    FailureStage,
    RetryPolicy,
    batches,
)
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.errors import ErrorCode


def send(entries, respond, **options):
    """Return the results, and the entries of each request."""
    asked = []

    async def ask(some):
        asked.append("".join(some))
        return respond(some, len(asked))

    retry = RetryPolicy(20, backoff_s=0, wait_for_cluster=True)
    client = Client(Sockets("test"), [Address("unused", 1)], retry=retry)
    return run(batches.send(client, entries, ask, **{"idempotent": False} | options)), asked


@pytest.mark.parametrize("is_raised", [False, True])
def test_a_batch_that_is_too_large_is_split_and_an_error_stays_with_its_entry(is_raised):
    refusal = ClientError.of(ErrorCode.POLICY_VIOLATION)

    def respond(some, _):
        if len(some) > 2 and is_raised:
            raise refusal
        return {key: refusal if len(some) > 2 or key == "b" else key for key in some}

    found, asked = send("abcde", respond, size=4)
    assert found == {"a": "a", "b": refusal, "c": "c", "d": "d", "e": "e"}
    assert asked == ["abcd", "ab", "cd", "e"]


@pytest.mark.parametrize(("idempotent", "again"), [(False, "b"), (True, "ab")])
def test_an_entry_of_unknown_outcome_is_only_repeated_if_that_is_safe(idempotent, again):
    first = {"a": ErrorCode.REQUEST_TIMED_OUT, "b": ErrorCode.NOT_CONTROLLER}

    def respond(some, number):
        codes = first if number == 1 else {"a": ErrorCode.TOPIC_ALREADY_EXISTS}
        return {k: batches.write_error(codes[k], None) if k in codes else None for k in some}

    found, asked = send("abc", respond, idempotent=idempotent)
    assert asked == ["abc", again]
    assert (found["a"].unknown, found["b"], found["c"]) == (True, None, None)


def test_the_entries_behind_a_lost_response_are_not_taken_for_sent():
    def respond(some, number):
        if number == 1:
            raise ClientError("lost", FailureStage.NO_RESPONSE, unknown=True)
        return dict.fromkeys(some)

    found, asked = send("abcd", respond, size=2)
    assert asked == ["ab", "cd"]
    assert [each and each.unknown for each in found.values()] == [True, True, None, None]
