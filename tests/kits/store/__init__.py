"""Members and clients of the store, and etcd beside it."""
