"""The logic of the embedded key-value store: replicated, linearizable, and with etcd's data model.
A member is a process with a replica of the store.

- `state` is the replicated state, and `operations` defines the requests that act on it.
- `member` assembles a member from `writes` (forwarded to the leader), `reads` (confirmed by the
  leader), `lessor` (expiry of leases), `watchers`, and a `client_session` for its own writes.
- `service` serves clients in other processes. `pending` limits their waiting requests, and
  `large_answers` sends large results in parts.
- `auth` has users, roles and permissions, and `metrics` a member's metrics.
- `bootstrap` decides which member creates a new store, and `membership` applies the replicated list
  of members. `member_checks` refuses a change of that list before it is requested.
- `upgrades` raises the feature level, and `level_marker` records it in the data directory.
- `snapshots` saves a store as a file, and creates a new store from one. `stale_snapshots` saves a
  member that has no majority.
- `interval_tree` finds the watched ranges that contain a key.
- `locks` names the keys of locks and elections, and says who holds them. `prefixes` translates the
  keys of a namespace.
- `values`, `errors` and `tls` are the types of the public API, and `arguments` validates what
  programs pass to it.

These modules do no input or output, and their only clock is the reactor's. The folder `host` runs
them on trio and has the public API, and `etcd` serves etcd's v3 API.
"""
