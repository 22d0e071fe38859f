"""The authentication of one connection, and re-authenticating."""

import pytest

from partitions.broker.security.sasl.authentication import (
    Authentication,
    EnabledMechanism,
    SaslRules,
    SaslStep,
)
from partitions.broker.security.sasl.exchange import Authenticated, SaslFailed


class Echo:
    """Accepts the user that the second message names, until the time in it."""

    def __init__(self) -> None:
        self._begun = False

    def respond(self, message: bytes) -> bytes | Authenticated:
        if not self._begun:
            self._begun = True
            return b"go on"
        user, _, expires = message.decode().partition(" ")
        return Authenticated(
            user, b"done", int(expires) if expires else None, lambda: user != "former"
        )


@pytest.fixture
def authentication() -> Authentication:
    return Authentication(
        SaslRules({"ONE": EnabledMechanism(Echo), "TWO": EnabledMechanism(Echo, 5_000)})
    )


def run(authentication: Authentication, mechanism: str, message: bytes) -> SaslStep:
    assert authentication.choose(mechanism)
    assert authentication.respond(b"", 1_000) == SaslStep(b"go on")
    step = authentication.respond(message, 1_000)
    assert isinstance(step, SaslStep)
    return step


@pytest.mark.parametrize(
    ("mechanism", "message", "lifetime_ms"),
    [
        ("ONE", b"alice", None),
        ("ONE", b"alice 3000", 2_000),
        ("TWO", b"alice", 5_000),
        ("TWO", b"alice 3000", 2_000),
        ("TWO", b"alice 9000", 5_000),
    ],
)
def test_how_long_an_authentication_lasts(
    authentication: Authentication, mechanism: str, message: bytes, lifetime_ms: int | None
) -> None:
    assert run(authentication, mechanism, message) == SaslStep(b"done", True, lifetime_ms)
    assert authentication.user == "alice"


def test_a_client_may_re_authenticate_as_the_same_user(authentication: Authentication) -> None:
    run(authentication, "ONE", b"alice")
    run(authentication, "ONE", b"alice")
    with pytest.raises(SaslFailed, match="mechanism was ONE"):
        authentication.choose("TWO")
    with pytest.raises(SaslFailed, match="user was alice"):
        run(authentication, "ONE", b"bob")
    assert authentication.user == "alice"


def test_messages_out_of_order(authentication: Authentication) -> None:
    with pytest.raises(SaslFailed, match="not chosen"):
        authentication.respond(b"", 0)
    assert not authentication.choose("THREE")
    assert authentication.choose("ONE")
    with pytest.raises(SaslFailed, match="within another"):
        authentication.choose("ONE")


def test_there_is_no_second_attempt_after_a_failure(authentication: Authentication) -> None:
    with pytest.raises(SaslFailed):
        run(authentication, "ONE", b"former")
    with pytest.raises(SaslFailed, match="failed before"):
        authentication.respond(b"alice", 0)
    with pytest.raises(SaslFailed, match="after a failure"):
        authentication.choose("ONE")


def test_credentials_that_have_changed_during_the_authentication(
    authentication: Authentication,
) -> None:
    with pytest.raises(SaslFailed, match="just changed"):
        run(authentication, "ONE", b"former")
