"""Authenticates a client of the store's own protocol, when a member requires it."""

from collections.abc import Callable
from typing import Any

from metadata.rpc import OnAnswer, RpcAnswer
from metadata.store.auth.changes import AuthErrorReason
from metadata.store.auth.guests import REFUSED
from metadata.store.errors import LoginRequired

Send = Callable[[str, Any, OnAnswer], object]


class ClientAuthentication:
    """Sends a client's requests; after LoginRequired, authenticates and sends once more."""

    def __init__(self, send: Send, user: str, password: bytes) -> None:
        self._send = send
        self._arguments = [user, password]
        self._authentications = 0
        self._held: list[tuple[str, Any, OnAnswer]] = []
        """Requests that wait for the authentication in progress."""

    def call(self, operation: str, arguments: Any, on_answer: OnAnswer) -> None:
        """Send a request. If it needs an authentication that fails, `on_answer` gets that error."""
        authenticator = self._authentications

        def answered(answer: RpcAnswer) -> None:
            if answer.error != REFUSED or answer.value[0] != LoginRequired.__name__:
                on_answer(answer)
            elif authenticator != self._authentications:
                # The client has authenticated since it sent this request, so a retry is enough.
                self._send(operation, arguments, on_answer)
            else:
                self._held.append((operation, arguments, on_answer))
                if len(self._held) == 1:
                    self._send("login", self._arguments, self._authenticated)

        self._send(operation, arguments, answered)

    def _authenticated(self, answer: RpcAnswer) -> None:
        held, self._held = self._held, []
        needless = answer.error == REFUSED and answer.value[2] == AuthErrorReason.NOT_ENABLED
        if answer.error is None or needless:
            self._authentications += 1
            for request in held:
                self._send(*request)
        else:
            for _, _, on_answer in held:
                on_answer(answer)
