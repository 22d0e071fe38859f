"""A broker that asks for passwords."""

from typing import Any

from partitions.broker.security.sasl.authentication import EnabledMechanism, SaslRules
from partitions.broker.security.sasl.exchange import Authenticated
from partitions.broker.security.sasl.plain import PlainExchange
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices

DELAY_US = 100_000
HANDSHAKE = wire.sasl_handshake.SaslHandshakeRequest
AUTHENTICATE = wire.sasl_authenticate.SaslAuthenticateRequest


class Broker(FakeServices):
    """Its listener CLOSED has PLAIN."""

    def __init__(self, lifetime_ms: int = 0) -> None:
        self.deleted = False
        plain = EnabledMechanism(self._exchange, lifetime_ms)
        rules = SaslRules({"PLAIN": plain}, request_bytes_max=1_000, failure_delay_us=DELAY_US)
        super().__init__({"CLOSED": rules})

    def _exchange(self) -> Any:
        return self

    def respond(self, message: bytes) -> Authenticated:
        accepted = PlainExchange({"alice": "secret"}).respond(message)
        return accepted._replace(is_valid=lambda: not self.deleted)

    def client(self, number: int = 1) -> Client:
        return Client(self, listener="CLOSED", connection_id=number)


def authenticate(client: Client, password: str = "secret") -> Any:
    """The answer to the password, None if there is none yet."""
    chosen = client.ask(ApiKey.SASL_HANDSHAKE, 1, HANDSHAKE(mechanism="PLAIN"))
    assert (chosen.error_code, list(chosen.mechanisms)) == (0, ["PLAIN"])
    message = f"\0alice\0{password}".encode()
    client.send(ApiKey.SASL_AUTHENTICATE, 2, AUTHENTICATE(auth_bytes=message))
    answers = client.receive()
    return answers[0][1] if answers else None
