"""Handles SaslHandshake (17) and SaslAuthenticate (36), which carry the messages of a SASL
authentication.

After version 0 of SaslHandshake, both sides send bare tokens: frames with a message of the
mechanism, and no header. They are handled as SaslAuthenticate of the pseudo-version `BARE`. A bare
token cannot carry an error, so the client of a failed authentication only sees its connection
closed.
"""

from typing import Final, NamedTuple

from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    CloseConnection,
    RequestContext,
    guarded,
)
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.pending import Pending
from partitions.broker.security.sasl.authentication import Authentication, SaslStep
from partitions.broker.security.sasl.authentications import Outcome
from partitions.broker.security.sasl.exchange import NotReady, SaslFailed
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import sasl_authenticate, sasl_handshake

REFUSED: Final = "authentication failed: the credentials are not accepted"
"""Every failed authentication gets this same message, so that it does not reveal which users
exist."""
LINGER_US: Final = 50_000
"""The connection stays open this long after an authentication error, because some clients lose the
error if it is closed at once."""
BARE: Final = -1
"""A SASL message without a Kafka header has this pseudo-version in its `RequestContext`."""


class BareToken(NamedTuple):
    """A SASL message without a Kafka header, as both sides send after SaslHandshake version 0."""

    auth_bytes: bytes | None
    """The mechanism's message. If it is None, no frame is sent."""
    error_code: int = 0
    """Only counted in the metrics, since a bare token has no field for it."""


_Reply = sasl_authenticate.SaslAuthenticateResponse | BareToken


class _Refusal[R](CancellablePending[R]):
    """Sends an authentication error after a delay, and then closes the connection.

    The delay slows down password guessing.
    """

    __slots__ = ("_body", "_connection_id", "_reason", "_services", "_timeout")

    def __init__(
        self,
        services: SecurityServices,
        context: RequestContext,
        authentication: Authentication,
        body: R,
        reason: str,
    ) -> None:
        super().__init__()
        self._services = services
        self._connection_id = context.connection_id
        self._body = body
        self._reason = reason
        due_us = context.received_us + authentication.rules.failure_delay_us
        self._timeout = services.timeouts.add(due_us, self._send)

    def _send(self) -> None:
        self.resolve(self._body)
        due_us = self._services.reactor.now_us() + LINGER_US
        self._services.timeouts.add(due_us, self._close)

    def _close(self) -> None:
        self._services.authentications.refuse(self._connection_id, self._reason)

    def cancel(self) -> None:
        """Cancel the timer that would send the authentication error, because the client has
        disconnected."""
        self._timeout.cancel()
        self.done = True


class _Check(CancellablePending[_Reply]):
    """The pending response to a SASL message whose credentials are verified in a thread."""

    __slots__ = ("_context", "_refusal", "_services")

    def __init__(
        self, services: SecurityServices, context: RequestContext, outcome: Pending[Outcome]
    ) -> None:
        super().__init__()
        self._services = services
        self._context = context
        self._refusal: _Refusal[_Reply] | None = None
        outcome.then(guarded(context, self._answer))

    def _answer(self, outcome: Outcome) -> None:
        if self.done:
            return
        if isinstance(outcome, SaslStep):
            self.resolve(_success(self._context, outcome))
        elif isinstance(outcome, NotReady):
            number = self._context.connection_id
            self._services.authentications.refuse(number, str(outcome), quietly=False)
        else:
            self._refusal = _refuse(self._services, self._context, outcome)
            self._refusal.then(self.resolve)

    def cancel(self) -> None:
        """Abandon the pending SASL response, because the client has disconnected. If the
        authentication has failed and its error is being held back, that error is not sent
        either."""
        self.done = True
        if self._refusal is not None:
            self._refusal.cancel()


def handshake(
    services: SecurityServices,
    context: RequestContext,
    request: sasl_handshake.SaslHandshakeRequest,
) -> Answer[sasl_handshake.SaslHandshakeResponse]:
    """Handle SaslHandshake, in which the client chooses a SASL mechanism."""
    authentication = _authentication(services, context)
    mechanisms = list(authentication.rules.mechanisms)
    try:
        if authentication.choose(request.mechanism):
            if context.api_version == 0:
                services.authentications.expect_bare_tokens(context.connection_id)
            return sasl_handshake.SaslHandshakeResponse(mechanisms=mechanisms)
    except SaslFailed as error:
        code, reason = ErrorCode.ILLEGAL_SASL_STATE, str(error)
    else:
        code, reason = ErrorCode.UNSUPPORTED_SASL_MECHANISM, "the mechanism is not enabled"
    _record(services, context, request.mechanism, authentication.user or "", reason)
    context.usage.count_error(code.value, context.received_us)
    body = sasl_handshake.SaslHandshakeResponse(error_code=code.value, mechanisms=mechanisms)
    return _Refusal(services, context, authentication, body, reason)


def authenticate(
    services: SecurityServices,
    context: RequestContext,
    request: sasl_authenticate.SaslAuthenticateRequest,
) -> Answer[_Reply]:
    """Handle SaslAuthenticate, which passes the client's next message to the chosen SASL
    mechanism."""
    _authentication(services, context)
    try:
        step = services.authentications.respond(context.connection_id, request.auth_bytes)
    except NotReady as error:
        raise CloseConnection(str(error)) from error
    except SaslFailed as error:
        return _refuse(services, context, error)
    return (
        _success(context, step) if isinstance(step, SaslStep) else _Check(services, context, step)
    )


def _refuse(
    services: SecurityServices, context: RequestContext, error: SaslFailed
) -> _Refusal[_Reply]:
    authentication = _authentication(services, context)
    _record(services, context, authentication.mechanism, error.user, str(error))
    code = ErrorCode.SASL_AUTHENTICATION_FAILED
    context.usage.count_error(code.value, context.received_us)
    body = BareToken(None, code.value) if context.api_version == BARE else _failure(code, REFUSED)
    return _Refusal(services, context, authentication, body, str(error))


def _success(context: RequestContext, step: SaslStep) -> _Reply:
    if context.api_version == BARE:
        return BareToken(step.answer)
    return sasl_authenticate.SaslAuthenticateResponse(
        auth_bytes=step.answer or b"", session_lifetime=step.lifetime_ms or 0
    )


def _authentication(services: SecurityServices, context: RequestContext) -> Authentication:
    authentication = services.authentications.of(context.connection_id)
    if authentication is None:
        context.usage.count_error(ErrorCode.ILLEGAL_SASL_STATE.value, context.received_us)
        raise KafkaError(
            ErrorCode.ILLEGAL_SASL_STATE,
            f"listener {context.listener} has no authentication: its clients need another "
            "security.protocol",
        )
    return authentication


def _record(
    services: SecurityServices, context: RequestContext, mechanism: str, user: str, reason: str
) -> None:
    services.access.audit.authentication_failed(
        context.peer, context.listener, mechanism, user, reason
    )


def _failure(code: ErrorCode, message: str) -> sasl_authenticate.SaslAuthenticateResponse:
    return sasl_authenticate.SaslAuthenticateResponse(
        error_code=code.value, error_message=message, auth_bytes=b""
    )


def refuse_authenticate(
    context: RequestContext, request: sasl_authenticate.SaslAuthenticateRequest, error: KafkaError
) -> _Reply:
    """Build a SaslAuthenticate response with this error. If the client sends SASL messages without
    Kafka headers (after version 0 of SaslHandshake), no error can be sent, so close the connection
    instead."""
    if context.api_version == BARE:
        raise CloseConnection(error.message)
    return _failure(error.code, error.message)
