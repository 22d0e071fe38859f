"""TLS and logins of the client's connections.

A network is given a `Security`. `tls` encrypts a socket, and explains failed handshakes. `logins`
logs in over any `Connection`; a mechanism only turns the broker's messages into its own: PLAIN and
OAUTHBEARER there, `scram`, and `kerberos`. `tokens` gets the tokens of OAUTHBEARER.

Rules: what another setting would cure is a ClientError with `Failure.SETTINGS`, whose sentence has
the setting, by librdkafka's name. Connections without TLS and logins import only `protection`.
"""

from __future__ import annotations

from partitions.client.security.protection import Blocking, Exchange, Login, Security

__all__ = ["Blocking", "Exchange", "Login", "Security"]
