"""The SASL mechanism OAUTHBEARER (RFC 7628), in which the client sends a token that its identity
provider has signed.

An invalid token fails at once. RFC 7628 has another round trip for the error's details, but some
clients take its first message for a success.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from partitions.broker.security.sasl.exchange import (
    ACTS_AS,
    Authenticated,
    BlockingCheck,
    KeyAwaited,
    SaslFailed,
)

_MESSAGE: Final = re.compile(
    rb"n,(?:a=(?P<acts_as>[^,\x00\x01]+))?,\x01(?P<pairs>(?:[A-Za-z]+=[^\x00\x01]*\x01)+)\x01"
)
_TOKEN: Final = re.compile(rb"(?:^|\x01)auth=bearer +([^ \x01]+)\x01", re.IGNORECASE)


class OauthBearerExchange:
    """One OAUTHBEARER authentication, which takes a single message."""

    def __init__(self, check: Callable[[bytes], Authenticated]) -> None:
        """`check` validates a token and returns its user, or raises SaslFailed."""
        self._check = check

    def respond(self, message: bytes) -> Authenticated | BlockingCheck:
        """Check the token in the message.

        The first token with an issuer's new key waits for that key. A refusal would close the
        client's connection, and some clients never try again.
        """
        try:
            return self._user_of(message)
        except KeyAwaited as awaited:
            return BlockingCheck(partial(self._user_after, awaited.wait, bytes(message)))

    def _user_after(self, wait: Callable[[], object], message: bytes) -> Authenticated:
        wait()
        return self._user_of(message)

    def _user_of(self, message: bytes) -> Authenticated:
        found = _MESSAGE.fullmatch(message)
        token = None if found is None else _TOKEN.search(found["pairs"])
        if found is None or token is None:
            raise SaslFailed("the client's OAUTHBEARER message is malformed")
        accepted = self._check(token[1])
        if found["acts_as"] not in (None, accepted.user.encode()):
            raise SaslFailed(ACTS_AS, accepted.user)
        return accepted
