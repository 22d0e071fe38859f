"""The broker's side of SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677).

As in Kafka, names and passwords are UTF-8 as given, without SASLprep, and there is no channel
binding. An unknown user gets a made-up salt, always the same one, and fails only at the last
message, as with a wrong password. So a client cannot find out which users exist.
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Final, NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ScramCredential
from metadata.cluster.scram_credentials import NOBODY, ScramMechanism
from partitions.broker.security.sasl.exchange import (
    ACTS_AS,
    UNKNOWN,
    WRONG,
    Authenticated,
    SaslFailed,
)

MESSAGE_BYTES_MAX: Final = 8192
"""A SCRAM message may have this many bytes, which leaves space for user names of up to 1,000
characters."""
_NONCE: Final = r"[\x21-\x2b\x2d-\x7e]+"
_EXTENSIONS: Final = r"(?:,[A-Za-z]=[^,\x00]+)*"
_FIRST: Final = re.compile(
    rf"(?P<header>[ny],(?:a=(?P<acts_as>[^,\x00]+))?,)"
    rf"(?P<bare>n=(?P<user>[^,\x00]+),r=(?P<nonce>{_NONCE})(?P<more>(?:,[^,=\x00]+=[^,\x00]+)*))"
)
_FINAL: Final = re.compile(
    rf"(?P<bare>c=(?P<header>[A-Za-z0-9+/=]+),r=(?P<nonce>{_NONCE}){_EXTENSIONS})"
    r",p=(?P<proof>[A-Za-z0-9+/=]+)"
)


class _Keys(NamedTuple):
    user: str
    credential: ScramCredential
    exists: bool


class ScramExchange:
    """One SCRAM authentication: two messages from the client, and two responses."""

    def __init__(
        self, mechanism: ScramMechanism, image: Callable[[], MetadataImage], nonce: str
    ) -> None:
        """`image` returns the metadata with the users' credentials. `nonce` must be random
        printable characters without a comma."""
        self._mechanism = mechanism
        self._image = image
        self._nonce = nonce
        self._header = ""
        self._signed = ""
        """The start of RFC 5802's AuthMessage: the messages so far, which both sides sign."""
        self._keys: _Keys | None = None

    def respond(self, message: bytes) -> bytes | Authenticated:
        """Return the challenge for the client's first message, and the authenticated user for its
        second. Raise SaslFailed on failure."""
        text = _text(message)
        return self._first(text) if self._keys is None else self._final(text, self._keys)

    def _first(self, text: str) -> bytes:
        found = _FIRST.fullmatch(text)
        if found is None:
            raise SaslFailed("the first message is malformed, or requires channel binding")
        user = _unescaped(found["user"])
        if found["acts_as"] is not None and _unescaped(found["acts_as"]) != user:
            raise SaslFailed(ACTS_AS, user)
        if re.search(r",(m|tokenauth)=", found["more"]):
            raise SaslFailed("the client requires an extension, such as delegation tokens", user)
        self._keys = keys = self._keys_of(user)
        self._nonce = found["nonce"] + self._nonce
        self._header = found["header"]
        salt, iterations = b64encode(keys.credential.salt).decode(), keys.credential.iterations
        answer = f"r={self._nonce},s={salt},i={iterations}"
        self._signed = f"{found['bare']},{answer}"
        return answer.encode()

    def _keys_of(self, user: str) -> _Keys:
        credentials = self._image().credentials
        known, nobody = credentials.get((user, self._mechanism)), credentials.get(NOBODY)
        if nobody is None:
            if known is not None:
                return _Keys(user, known, exists=True)
            raise SaslFailed("there are no users yet: `quorate user create`", user)
        # Also for users that exist: the time of the answer must not tell them apart.
        drawn = hmac.digest(nobody.server_key, f"{self._mechanism}{user}".encode(), "sha512")
        salt = drawn[: len(nobody.salt)]
        made_up = ScramCredential(salt, nobody.iterations, drawn[32:], drawn[32:])
        return _Keys(user, known or made_up, exists=known is not None)

    def _final(self, text: str, keys: _Keys) -> Authenticated:
        found = _FINAL.fullmatch(text)
        if found is None:
            raise SaslFailed("the last message is malformed")
        # librdkafka before 2.6.1 puts its own nonce before the common one; Kafka 4.4 refuses that.
        if not hmac.compare_digest(found["nonce"][-len(self._nonce) :], self._nonce):
            raise SaslFailed("the nonce belongs to another authentication", keys.user)
        if _decoded(found["header"]) != self._header.encode():
            raise SaslFailed(
                "the client's first and last messages contradict each other", keys.user
            )
        signed = f"{self._signed},{found['bare']}".encode()
        credential = keys.credential
        if not self._proves(_decoded(found["proof"]), signed, credential) or not keys.exists:
            raise SaslFailed(WRONG if keys.exists else UNKNOWN, keys.user)
        signature = hmac.digest(credential.server_key, signed, self._mechanism.hash)
        key, image = (keys.user, int(self._mechanism)), self._image
        return Authenticated(
            keys.user,
            b"v=" + b64encode(signature),
            is_valid=lambda: image().credentials.get(key) == credential,
        )

    def _proves(self, proof: bytes, signed: bytes, credential: ScramCredential) -> bool:
        """Return whether the client's proof shows that it knows the password."""
        signature = hmac.digest(credential.stored_key, signed, self._mechanism.hash)
        if len(proof) != len(signature):
            return False
        client_key = bytes([a ^ b for a, b in zip(proof, signature, strict=True)])
        digest = hashlib.new(self._mechanism.hash, client_key).digest()
        return hmac.compare_digest(digest, credential.stored_key)


def _text(message: bytes) -> str:
    if len(message) > MESSAGE_BYTES_MAX:
        raise SaslFailed(
            f"a message of {len(message)} bytes exceeds the limit of {MESSAGE_BYTES_MAX}"
        )
    try:
        return message.decode()
    except UnicodeDecodeError:
        raise SaslFailed("a message is not UTF-8") from None


def _decoded(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise SaslFailed("a message has invalid base64") from None


def _unescaped(name: str) -> str:
    """Decode a SCRAM user name, in which `=2C` stands for a comma and `=3D` for an equals sign."""
    if re.search(r"=(?!2C|3D)", name):
        raise SaslFailed("the SCRAM user name is malformed")
    return name.replace("=2C", ",").replace("=3D", "=")
