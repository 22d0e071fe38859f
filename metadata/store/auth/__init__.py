"""Users, roles and their permissions on ranges of keys, with etcd's rules.

- `changes`: the operations in the log, and who a write is from.
- `table`: the replicated state.
- `permissions`: what a user may do. Writes are checked when they are applied, so all members agree
  on the order of a write and a change of permissions. Reads and watches are checked when they are
  answered.
- `passwords`: their hashes, which are computed in threads. `authenticator`: a member's checks of
  passwords and tokens. `guests`: the users of connections in the store's own protocol, and
  `client` their other side.
"""
