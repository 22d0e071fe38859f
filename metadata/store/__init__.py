"""A replicated, linearizable key-value store in etcd's terms, without a separate server.

- `state` is the replicated state, `operations` defines the requests.
- A member consists of `member`, `writes` (forwarded to the leader), `reads` (confirmed by the
  leader), `lessor` (expiry of leases), `watchers`, and the caller's `client_session`.
- `bootstrap` decides which member creates a new store; `membership` applies the replicated list of
  members; `upgrades` raises the feature level.
- `snapshots` saves a store as a file, and creates a new store from one.
- `values` and `errors` are the types of the public API.

Nothing here does input or output, and the only clock is the reactor's. `metadata.host` runs it on
trio.
"""

from __future__ import annotations
