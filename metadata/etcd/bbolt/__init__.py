"""This package reads and writes files of bbolt, the embedded database of etcd.

- `pages` defines the layout of a file.
- `writer` streams a file from sorted buckets.
- `reader` reads the buckets of a file, which may be damaged or hostile.

`metadata.etcd.snapshots` knows what etcd stores in the buckets.
"""
