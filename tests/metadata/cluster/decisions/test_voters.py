"""Who may get a vote in the metadata quorum, and who may lose it."""

import pytest

from metadata.cluster.decisions import (
    BrokerLocation,
    add_voter,
    choose_voter,
    record_voters,
    remove_voter,
)
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import EMPTY_IMAGE, apply_records
from metadata.cluster.records import ClusterCreated, VotersSet
from tests.kits.metadata.samples import replica
from tests.metadata.cluster.decisions.voters import image


def test_the_first_voters_are_recorded_once() -> None:
    assert record_voters(image(), {3, 1, 2}).records == (VotersSet((1, 2, 3)),)
    assert not record_voters(image(1, 2), {3}).records


def test_nothing_is_recorded_before_all_brokers_can_read_it() -> None:
    former = apply_records(EMPTY_IMAGE, [ClusterCreated("c", 1)], EMPTY_IMAGE.position)[0]
    assert not record_voters(former, {1, 2}).records
    with pytest.raises(MetadataError, match="quorate cluster upgrade"):
        add_voter(former, 1, replica(1).directory)


def test_a_registered_broker_gets_a_vote() -> None:
    assert add_voter(image(1, 2), 4, replica(4).directory).records == (VotersSet((1, 2, 4)),)


def test_a_vote_can_be_taken_from_a_broker_that_is_gone() -> None:
    assert remove_voter(image(1, 2, 9), 9, b"?" * 16).records == (VotersSet((1, 2)),)


@pytest.mark.parametrize(
    ("node", "directory", "code"),
    [
        (1, replica(1).directory, ErrorCode.DUPLICATE_VOTER),
        (9, replica(9).directory, ErrorCode.INVALID_REQUEST),
        (4, replica(9).directory, ErrorCode.INVALID_REQUEST),
    ],
)
def test_who_gets_no_vote(node: int, directory: bytes, code: ErrorCode) -> None:
    with pytest.raises(MetadataError) as caught:
        add_voter(image(1, 2), node, directory)
    assert caught.value.code is code


def test_the_only_voter_and_others_without_a_vote_lose_none() -> None:
    for node, directory, code in (
        (1, replica(1).directory, ErrorCode.INVALID_REQUEST),
        (2, replica(2).directory, ErrorCode.VOTER_NOT_FOUND),
        (1, replica(9).directory, ErrorCode.VOTER_NOT_FOUND),
    ):
        with pytest.raises(MetadataError) as caught:
            remove_voter(image(1), node, directory)
        assert caught.value.code is code


def test_a_vote_goes_to_a_machine_without_one_and_only_to_candidates() -> None:
    live = {
        node: BrokerLocation(machine, None)
        for node, machine in ((1, "a"), (2, "b"), (4, "b"), (5, "c"))
    }
    assert choose_voter({1, 2, 3}, live, [4, 5]) == 5, "2 votes on the machine of 4"
    assert choose_voter({1, 2, 3}, live, [4]) == 4, "5 is drained"
    assert choose_voter({1, 2, 3}, live, [1, 2]) is None
