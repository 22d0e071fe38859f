"""The embeddable store and etcd (`meta`), and PySyncObj's programs on both engines (`syncobj`).

Each member is a process of its own: `member` and `counter` are what runs in it.
"""
