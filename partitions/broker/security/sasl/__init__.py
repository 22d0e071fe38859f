"""Authenticates clients with SASL: the mechanisms, and the state of each connection.

- `exchange` is the interface of mechanisms, which take messages and return a response or the
  authenticated user.
- `scram`, `plain`, `oauthbearer` and `gssapi` are the mechanisms. `ldap` checks PLAIN passwords
  against an LDAP server, on which `ldap_entries` finds the users. `json_web_tokens` validates the
  tokens of OAUTHBEARER. `user_groups` reads a user's groups from a token or an LDAP entry.
- `authentication` is the state of one connection, which chooses a mechanism and may
  re-authenticate.
- `authentications` has all connections of a broker, and handles timeouts, deleted users and expired
  sessions. `rechecks` asks LDAP periodically about their users.

Nothing here does I/O or knows Kafka's protocol: `partitions.broker.api.security.authentication` has
the requests that carry the messages. No error tells a client whether a user exists.
"""
