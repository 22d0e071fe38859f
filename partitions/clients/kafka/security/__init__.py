"""TLS and authentication for the client's connections.

- `protection` defines `Security`, the settings that a network is given.
- `interfaces` defines what a connection needs from a SASL mechanism.
- `tls` encrypts a socket, and explains failed handshakes.
- `authentication` runs SASL over any `ClientConnection`, and has PLAIN and OAUTHBEARER. A mechanism
  only turns the broker's messages into the client's.
- `scram` and `kerberos` are the other mechanisms.
- `tokens` obtains the tokens of OAUTHBEARER.
- `refusals` decides when a long-running program repeats a refused login.

A failure that another setting would fix is a ClientError with `FailureStage.SETTINGS`, whose
message gives librdkafka's name of that setting. Connections without TLS and authentication import
only the first two.
"""

from partitions.clients.kafka.security.interfaces import Authenticator, BlockingCaller, Exchange
from partitions.clients.kafka.security.protection import Security

__all__ = ["Authenticator", "BlockingCaller", "Exchange", "Security"]
