"""TLS and authentication for the client's connections.

- `protection` defines `Security`, the settings that a network is given.
- `tls` encrypts a socket, and explains failed handshakes.
- `authentication` runs SASL over any `ClientConnection`, and has PLAIN and OAUTHBEARER. A mechanism
  only turns the broker's messages into the client's.
- `scram` and `kerberos` are the other mechanisms.
- `tokens` obtains the tokens of OAUTHBEARER.

A failure that another setting would fix is a ClientError with `FailureStage.SETTINGS`, whose
message gives librdkafka's name of that setting. Connections without TLS and authentication import
only `protection`.
"""

from __future__ import annotations

from partitions.client.security.protection import Authenticator, BlockingCaller, Exchange, Security

__all__ = ["Authenticator", "BlockingCaller", "Exchange", "Security"]
