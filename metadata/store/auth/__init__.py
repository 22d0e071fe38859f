"""The store's users, roles and permissions on key ranges, with etcd's rules.

- `changes` defines the operations in the log, and identifies who sent a write.
- `table` is the replicated state.
- `permissions` checks what a user may do. Writes are checked when they are applied, so all members
  agree on the order of a write and a change of permissions. Reads and watches are checked when they
  are answered.
- `passwords` computes password hashes in threads, and `authenticator` checks passwords and tokens.
- `guests` tracks the user of each connection in the store's own protocol, and `client` is the
  client's side of that.
- `restart` keeps a restarted member from giving out snapshots under outdated permissions.
"""
