"""Authentication of clients: the mechanisms of SASL, and the state of each connection's
authentication.

- `exchange`: the interface of mechanisms: messages in, an answer or the client's user out.
- `scram`, `plain`, `oauthbearer`, `gssapi`: the mechanisms. `ldap` has other users for PLAIN, which
  `ldap_entries` finds, and `json_web_tokens` checks the tokens of OAUTHBEARER.
- `authentication`: the state of one connection, which chooses a mechanism and may be repeated.
- `authentications`: all connections of a broker: time limits, deleted users, sessions that end.

Nothing here does I/O or knows the protocol of Kafka: `partitions.api.security.authentication` has
the requests that carry the messages. No error tells a client whether a user exists.
"""
