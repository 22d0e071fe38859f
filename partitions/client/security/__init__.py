"""TLS and authentication of the client's connections.

A network is given a `Security`. `tls` encrypts a socket, and explains failed handshakes.
`authentication` runs SASL over any `ClientConnection`; a mechanism only turns the broker's messages
into its own: PLAIN and OAUTHBEARER there, `scram`, and `kerberos`. `tokens` gets the tokens of
OAUTHBEARER.

Rules: what another setting would cure is a ClientError with `FailureStage.SETTINGS`, whose sentence
has the setting, by librdkafka's name. Connections without TLS and authentication import only
`protection`.
"""

from __future__ import annotations

from partitions.client.security.protection import Authenticator, BlockingCaller, Exchange, Security

__all__ = ["Authenticator", "BlockingCaller", "Exchange", "Security"]
