"""What is served so that tools take the broker for Kafka 4.4."""

import pytest

from partitions.broker.api.framework.topic_patterns import ALPHABET_MAX, matching_ids
from partitions.broker.security import Principal
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits.broker.client import Client
from tests.kits.broker.groups import MEMBER
from tests.kits.broker.transactions import NAME
from tests.partitions.broker.api.ordinary import broker, complete, error_codes, request


def answer(key: int, version: int, change) -> wire.Response:
    """The response to an ordinary request, after `change(request)`."""
    services, topic_id = broker()
    client, body = Client(services), request(key, version, topic_id)
    change(body)
    client.send(key, version, body)
    complete(services)
    return client.receive()[0][1]


def test_a_replica_can_only_stay_in_its_directory() -> None:
    def elsewhere(body) -> None:
        body.dirs[0].path = "/other"

    assert error_codes(answer(34, 2, elsewhere)) == [ErrorCode.LOG_DIR_NOT_FOUND]


def test_a_client_with_authentication_learns_that_there_are_no_tokens() -> None:
    services, topic_id = broker()
    client = Client(services)
    client.session.authenticated(Principal("User", "alice"))
    response = client.ask(38, 3, request(38, 3, topic_id))
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED
    assert response.token_requester_principal_name == "alice"


def test_partitions_can_be_verified_without_adding_them() -> None:
    def verify(body) -> None:
        body.transactions[0].verify_only = True

    assert ErrorCode.TRANSACTION_ABORTABLE in error_codes(answer(24, 5, verify))
    assert ErrorCode.INVALID_TXN_STATE in error_codes(answer(24, 4, verify))


@pytest.mark.parametrize(
    ("group", "epoch", "code"),
    [("new", 7, ErrorCode.STALE_MEMBER_EPOCH), ("none", 1, ErrorCode.GROUP_ID_NOT_FOUND)],
)
def test_version_6_of_txn_offset_commit_has_more_errors(group, epoch, code) -> None:
    def as_member(body) -> None:
        body.group_id, body.member_id = group, MEMBER
        body.generation_id_or_member_epoch = epoch

    assert error_codes(answer(28, 6, as_member)) == [code]
    assert error_codes(answer(28, 5, as_member)) == [ErrorCode.ILLEGAL_GENERATION]


@pytest.mark.parametrize(("pattern", "found"), [("", [NAME]), (".+", [NAME]), ("other.*", [])])
def test_transactions_are_listed_by_a_pattern(pattern: str, found: list[str]) -> None:
    listed = answer(66, 2, lambda body: setattr(body, "transactional_id_pattern", pattern))
    assert [each.transactional_id for each in listed.transaction_states] == found


@pytest.mark.parametrize(
    ("pattern", "found"),
    [
        (r"app:\d", ["app:1"]),
        (r"\w+\s\w+", ["a b"]),
        ("(?i)É.*", ["été"]),
        (r"\p{Cyrillic}+", ["да"]),
        ("[^[:ascii:]].*", ["été", "да"]),
    ],
)
def test_ids_may_have_any_characters(pattern: str, found: list[str]) -> None:
    matches = matching_ids("field", pattern, ["app:1", "a b", "été", "да"])
    assert [each for each in matches if each is not None] == found


def test_the_work_of_a_pattern_is_bounded() -> None:
    for ids in (["x" * 3_000_000], [chr(1000 + n) for n in range(ALPHABET_MAX)]):
        with pytest.raises(KafkaError, match="too many"):
            list(matching_ids("field", ".*", ids))
