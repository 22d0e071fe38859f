"""Reads and writes files of bbolt, etcd's embedded database.

- `pages` defines the layout of a file.
- `writer` streams a file from sorted buckets.
- `reader` reads the buckets of a file, which may be damaged or hostile.

`metadata.store.etcd.snapshots` knows what etcd stores in the buckets.
"""
