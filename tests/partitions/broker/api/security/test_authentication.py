"""What a connection may do before, during and after its authentication."""

from typing import Any

import pytest

from metadata.cluster.image import MetadataImage
from partitions.broker.api.security.authentication import LINGER_US
from partitions.broker.security import ANONYMOUS
from partitions.broker.security.sasl.authentications import AUTHENTICATION_US_MAX, CHECK_DELAY_US
from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Done,
    NotReady,
    SaslFailed,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from raftlog.timeouts import SLICE_US
from tests.kits.broker.client import Client
from tests.partitions.broker.api.security.logins import (
    AUTHENTICATE,
    DELAY_US,
    HANDSHAKE,
    Broker,
    authenticate,
)

DESCRIBE = wire.describe_cluster.DescribeClusterRequest()


@pytest.fixture
def services() -> Broker:
    return Broker()


def test_an_authentication(services: Broker) -> None:
    client = services.client()
    client.ask(ApiKey.API_VERSIONS, 0, wire.api_versions.ApiVersionsRequest())
    assert client.session.principal == ANONYMOUS
    answer = authenticate(client)
    assert (answer.error_code, answer.session_lifetime) == (0, 0)
    assert str(client.session.principal) == "User:alice"
    assert client.ask(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE).error_code == 0
    services.reactor.advance(AUTHENTICATION_US_MAX * 2)
    assert client.session.close_reason is None


def test_other_requests_before_authentication_close_the_connection(services: Broker) -> None:
    client = services.client()
    client.send(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE)
    assert client.receive() == []
    assert "DESCRIBE_CLUSTER before authentication" in str(client.session.close_reason)


def test_large_requests_before_authentication_close_the_connection(services: Broker) -> None:
    client = services.client()
    client.feed((1_001).to_bytes(4, "big"))
    assert "sasl.server.max.receive.size" in str(client.session.close_reason)
    client = services.client(2)
    authenticate(client)
    assert client.feed((1_001).to_bytes(4, "big")) == (0, 1_005)


def test_a_wrong_password_is_answered_late_and_ends_the_connection(services: Broker) -> None:
    client = services.client()
    assert authenticate(client, "guess") is None
    client.send(ApiKey.SASL_HANDSHAKE, 1, HANDSHAKE(mechanism="PLAIN"))
    assert client.receive() == []
    services.reactor.advance(DELAY_US + SLICE_US)
    (_, answer), *_ = client.receive()
    assert answer.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    services.reactor.advance(LINGER_US + SLICE_US)
    assert client.session.close_reason == "wrong password"
    assert "alice" not in answer.error_message
    assert "wrong" not in answer.error_message


class SlowBroker(Broker):
    """It checks passwords in a thread."""

    def __init__(self) -> None:
        super().__init__()
        self.checks: list[tuple[BlockingCheck, Done]] = []
        self.authentications.run_blocking = lambda check, done: self.checks.append((check, done))

    def respond(self, message: bytes) -> Any:
        check = super().respond
        return BlockingCheck(lambda: check(message))

    def finish(self, error: NotReady | None = None) -> None:
        """The end of the only check."""
        ((check, done),) = self.checks
        try:
            result = error or check.run()
        except SaslFailed as failed:
            done(failed)
        else:
            done(result)


def test_an_authentication_that_is_checked_in_a_thread() -> None:
    services = SlowBroker()
    client = services.client()
    assert authenticate(client) is None
    client.send(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE)
    assert client.receive() == []
    services.finish()
    (_, authentication), (_, cluster) = client.receive()
    assert (authentication.error_code, cluster.error_code) == (0, 0)
    assert str(client.session.principal) == "User:alice"


def test_a_failure_in_a_thread() -> None:
    services = SlowBroker()
    client = services.client()
    assert authenticate(client, "guess") is None
    services.reactor.advance(2 * DELAY_US)
    services.finish()
    services.reactor.advance(SLICE_US)
    ((_, answer),) = client.receive()
    assert answer.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    services.reactor.advance(LINGER_US + SLICE_US)
    assert client.session.close_reason == "wrong password"


def test_a_check_that_is_not_possible_ends_the_connection_without_a_refusal() -> None:
    services = SlowBroker()
    client = services.client()
    authenticate(client)
    services.finish(NotReady("the LDAP server does not answer"))
    assert client.receive() == []
    assert client.session.close_reason == "the LDAP server does not answer"
    assert "the LDAP server does not answer" in str(client.log.warnings)


@pytest.mark.parametrize("password", ["secret", "guess"])
def test_clients_that_leave_during_a_check(password: str) -> None:
    services = SlowBroker()
    client = services.client()
    authenticate(client, password)
    client.session.close()
    services.finish()
    assert client.session.principal == ANONYMOUS
    assert len(services.timeouts) == 0


def test_clients_that_leave_after_a_failure_leave_nothing_behind(services: Broker) -> None:
    for number in range(100):
        client = services.client(number)
        authenticate(client, "guess")
        client.session.close()
    assert len(services.timeouts) == 0
    assert services.authentications.of(0) is None


def test_a_mechanism_that_is_not_enabled(services: Broker) -> None:
    client = services.client()
    client.send(ApiKey.SASL_HANDSHAKE, 1, HANDSHAKE(mechanism="GSSAPI"))
    services.reactor.advance(DELAY_US + SLICE_US)
    ((_, answer),) = client.receive()
    assert answer.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
    assert list(answer.mechanisms) == ["PLAIN"]
    services.reactor.advance(LINGER_US + SLICE_US)
    assert client.session.close_reason is not None


def test_a_client_that_does_not_authenticate(services: Broker) -> None:
    client = services.client()
    services.reactor.advance(AUTHENTICATION_US_MAX + SLICE_US)
    assert client.session.close_reason == "no authentication within 30 s"


def test_a_session_that_ends_can_be_renewed_and_nothing_else() -> None:
    services = Broker(lifetime_ms=60_000)
    clients = [services.client(number) for number in range(2)]
    for client in clients:
        assert authenticate(client).session_lifetime == 60_000
    services.reactor.advance(60_000_000 + SLICE_US)
    renewing, late = clients
    authenticate(renewing)
    assert renewing.ask(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE).error_code == 0
    late.send(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE)
    assert late.receive() == []
    assert "end of its session" in str(late.session.close_reason)


def test_a_user_who_is_deleted_is_disconnected(services: Broker) -> None:
    client = services.client()
    authenticate(client)
    services.deleted = True
    services.authentications.image_changed(MetadataImage())
    services.reactor.advance(CHECK_DELAY_US + SLICE_US)
    assert "has changed" in str(client.session.close_reason)


def test_listeners_without_authentication_refuse_it(services: Broker) -> None:
    client = Client(services, listener="OPEN")
    answer = client.ask(ApiKey.SASL_HANDSHAKE, 1, HANDSHAKE(mechanism="PLAIN"))
    assert answer.error_code == ErrorCode.ILLEGAL_SASL_STATE
    answer = client.ask(ApiKey.SASL_AUTHENTICATE, 0, AUTHENTICATE(auth_bytes=b""))
    assert answer.error_code == ErrorCode.ILLEGAL_SASL_STATE


# --- version 0 of SaslHandshake


def framed(token: bytes) -> bytes:
    return len(token).to_bytes(4, "big") + token


def bare_client(services: Broker) -> Client:
    client = services.client()
    assert client.ask(ApiKey.SASL_HANDSHAKE, 0, HANDSHAKE(mechanism="PLAIN")).error_code == 0
    return client


def output(client: Client) -> bytes:
    return b"".join(client.session.take_output())


def test_an_authentication_with_a_bare_token(services: Broker) -> None:
    client = bare_client(services)
    client.feed(framed(b"\0alice\0secret"))
    assert output(client) == framed(b"")
    assert str(client.session.principal) == "User:alice"
    assert client.ask(ApiKey.DESCRIBE_CLUSTER, 0, DESCRIBE).error_code == 0


@pytest.mark.parametrize("token", [b"\0alice\0guess", b"", b"\0\x3c\0\0\0\0\0\1\xff\xff\0\0\0"])
def test_a_wrong_bare_token_ends_the_connection_late_and_silently(
    services: Broker, token: bytes
) -> None:
    client = bare_client(services)
    second = framed(b"\0alice\0secret")
    assert client.feed(framed(token) + second)[0] == len(framed(token))
    services.reactor.advance(DELAY_US - 1)
    assert client.session.close_reason is None
    services.reactor.advance(SLICE_US)
    client.feed(second)
    services.reactor.advance(LINGER_US + SLICE_US)
    assert client.session.close_reason is not None
    assert (output(client), client.session.principal) == (b"", ANONYMOUS)


@pytest.mark.parametrize("again", [False, True])
@pytest.mark.parametrize("size", [1_001, -1])
def test_the_size_of_bare_tokens_is_limited(services: Broker, size: int, again: bool) -> None:
    client = services.client()
    if again:
        authenticate(client)
    client.ask(ApiKey.SASL_HANDSHAKE, 0, HANDSHAKE(mechanism="PLAIN"))
    client.feed(size.to_bytes(4, "big", signed=True))
    assert f"a frame of {size} bytes" in str(client.session.close_reason)


def test_a_request_may_follow_a_bare_token_that_has_no_answer() -> None:
    """As the last one of GSSAPI, which is checked in a thread."""
    services = SlowBroker()
    client = bare_client(services)
    token = framed(b"\0alice\0secret")
    large = (2_000).to_bytes(4, "big") + bytes(20)
    assert client.feed(token + large)[0] == len(token)
    ((_, done),) = services.checks
    done(Authenticated("alice", answer=None))
    assert output(client) == b""
    assert client.feed(large) == (0, 2_004)
    assert client.session.close_reason is None
