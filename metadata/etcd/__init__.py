"""etcd's v3 API, so that programs written for etcd can use a store.

- `messages` are the requests and responses, `call` is the interface of transports and services.
- `pieces` are large responses.
- `grpc` and `gateway` are the transports: gRPC over HTTP/2, and JSON over HTTP/1.1.
- `services` answers the calls.
- `snapshots` writes and reads snapshot files of etcd; `bbolt` is their format.

Nothing here does input or output; `metadata.host.etcd` runs it on trio. It needs the packages of
the extra `etcd`.
"""
