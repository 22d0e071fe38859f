"""What others wrote for etcd, run against three members of quorate's store and of etcd.

`suites` are the tests of clients in Python, `etcdctl` calls of etcd's own tool, whose output has to
be the same, and in `failover` PostgreSQL survives its leader under Patroni (`patroni`). `servers`
starts the members, `parts` lists what is run: all of it by `make interop`, or else by

    python -m tests.interop.etcd --only tooz --on Quorate
"""
