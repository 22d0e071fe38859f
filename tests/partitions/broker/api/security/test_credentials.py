"""What clients and the controller are told about credentials."""

from dataclasses import replace
from typing import Any

import pytest

from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ScramCredential
from metadata.cluster.scram_credentials import NOBODY, ScramMechanism, credential
from partitions.broker.api import ControllerReply, ItemOutcome, registry
from partitions.broker.api.security.credentials import _require_may_change
from partitions.broker.security import ANONYMOUS, Principal
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.mutants import caught

ALTER = wire.alter_user_scram_credentials
DESCRIBE = wire.describe_user_scram_credentials
KEYS = ScramCredential(b"salt", 4096, b"s" * 32, b"k" * 32)


def upsertion(user: str, mechanism: int = 1, salted: bytes = b"p" * 32, salt: bytes = b"s") -> Any:
    return ALTER.ScramCredentialUpsertion(
        name=user, mechanism=mechanism, iterations=4096, salt=salt, salted_password=salted
    )


def deletion(user: str, mechanism: int = 1) -> Any:
    return ALTER.ScramCredentialDeletion(name=user, mechanism=mechanism)


def test_the_controller_gets_no_salted_password() -> None:
    services = FakeServices()
    client = Client(services)
    request = ALTER.AlterUserScramCredentialsRequest(
        deletions=[deletion("alice", 2), deletion("bob")], upsertions=[upsertion("alice")]
    )
    client.send(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, request)
    ((_, arguments, on_done),) = services.calls
    keys = credential(ScramMechanism.SCRAM_SHA_256, b"p" * 32, b"s", 4096)
    assert arguments["items"] == [
        {"user": "alice", "changes": [[2, None], [1, list(keys)]]},
        {"user": "bob", "changes": [[1, None]]},
    ]
    outcomes = (ItemOutcome(ErrorCode.NONE), ItemOutcome(ErrorCode.RESOURCE_NOT_FOUND, "gone"))
    on_done(ControllerReply(ErrorCode.NONE, None, outcomes))
    ((_, body),) = client.receive()
    assert [(r.user, r.error_code) for r in body.results] == [("alice", 0), ("bob", 91)]


def test_invalid_credentials_are_refused_here() -> None:
    services = FakeServices()
    request = ALTER.AlterUserScramCredentialsRequest(
        deletions=[deletion("twice")],
        upsertions=[
            upsertion("twice"),
            upsertion("short", salted=b"p"),
            upsertion("unsalted", salt=b""),
            upsertion("other", mechanism=9),
        ],
    )
    body = Client(services).ask(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, request)
    assert {r.user: r.error_code for r in body.results} == {
        "twice": ErrorCode.DUPLICATE_RESOURCE,
        "short": ErrorCode.UNACCEPTABLE_CREDENTIAL,
        "unsalted": ErrorCode.UNACCEPTABLE_CREDENTIAL,
        "other": ErrorCode.UNSUPPORTED_SASL_MECHANISM,
    }
    assert services.calls == []


def test_descriptions() -> None:
    services = FakeServices()
    credentials = {("bob", 2): KEYS, ("alice", 1): KEYS, ("alice", 2): KEYS, NOBODY: KEYS}
    services.replace_image(MetadataImage(credentials=credentials))

    def ask(*users: str) -> dict[str, Any]:
        named = [DESCRIBE.UserName(name=user) for user in users] or None
        request = DESCRIBE.DescribeUserScramCredentialsRequest(users=named)
        body = Client(services).ask(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, request)
        return {
            each.user: each.error_code or [info.mechanism for info in each.credential_infos]
            for each in body.results
        }

    assert ask() == {"alice": [1, 2], "bob": [2]}
    assert ask("bob", "*", "alice", "alice") == {
        "bob": [2],
        "*": ErrorCode.RESOURCE_NOT_FOUND,
        "alice": ErrorCode.DUPLICATE_RESOURCE,
    }


@pytest.mark.parametrize(
    ("sender", "allowed"),
    [
        (Principal("User", "alice"), {"alice"}),
        (Principal("User", "new"), set()),
        (Principal("User", "ANONYMOUS"), set()),
        (Principal("User", "admin"), {"admin", "alice", "new"}),
        (ANONYMOUS, {"admin", "alice", "new"}),
    ],
)
def test_without_acls_only_super_users_and_open_listeners_change_others(sender, allowed):
    services, users = FakeServices(), ("admin", "alice", "new")
    services.replace_image(MetadataImage(credentials={("admin", 1): KEYS, ("alice", 1): KEYS}))
    security = replace(services.for_security, super_users=frozenset({"User:admin"}))
    services.sessions.handlers.update(registry.bind(registry.SECURITY, security))
    importing, altering = wire.import_scram_credentials, ALTER.AlterUserScramCredentialsRequest
    imported = [importing.ImportedCredential(user=x, mechanism=1, **KEYS._asdict()) for x in users]
    for request in (
        altering(deletions=[], upsertions=[upsertion(x) for x in users]),
        altering(deletions=[deletion(x) for x in users], upsertions=[]),
        importing.ImportScramCredentialsRequest(credentials=imported),
    ):
        client = Client(services)
        client.session.principal = sender
        is_import = isinstance(request, importing.ImportScramCredentialsRequest)
        key = ApiKey.IMPORT_SCRAM_CREDENTIALS if is_import else ApiKey.ALTER_USER_SCRAM_CREDENTIALS
        client.send(key, 0, request)
        assert {item["user"] for call in services.calls for item in call[1]["items"]} == allowed
        services.calls.clear()


@pytest.mark.guard
def test_a_mutant_lets_a_user_change_the_passwords_of_others():
    alice = Principal("User", "alice")
    with caught(_require_may_change, "principal.name == user and ", ""):
        test_without_acls_only_super_users_and_open_listeners_change_others(alice, {"alice"})
