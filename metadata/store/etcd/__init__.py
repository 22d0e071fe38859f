"""etcd's v3 API, so that programs written for etcd can use the store.

- `messages` has the requests and responses.
- `call` is the interface between transports and services, and `errors` has etcd's errors.
- `pieces` encodes large responses incrementally.
- `grpc` and `gateway` are the transports: gRPC over HTTP/2, and JSON over HTTP/1.1.
- `services` answers the calls.
- `alarms` and `client_urls` keep state outside the log, and exchange it through `ask_members`.
- `snapshots` writes and reads etcd's snapshot files; `bbolt` is their format.
- `users` converts the store's users and roles to and from etcd's.

Nothing here does input or output; `metadata.store.host.etcd` runs it on trio. It needs the packages
of the extra `etcd`.
"""
