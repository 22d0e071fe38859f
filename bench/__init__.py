"""Benchmarks: absolute figures beside a reference from the same run, never a timed test.

`make bench` starts a three-broker quorum with `quorate dev`, measures it with real clients, and
prints for each figure what the same machine does without us: the same client against its
built-in mock, plain processes that write and fdatasync the same bytes, a bare round trip on
loopback. Machines are noisy: compare ratios from one run, and run more than once.

- `run`: the table; `python -m bench.run --help` says how to pick parts of it.
- `start`: how soon a new cluster serves.
- `kafka`: the same client against Apache Kafka.
- `large`: terabytes, old data on slow disks, and starts with many partitions.
- `queues`: share groups beside Apache Kafka's, and RabbitMQ's quorum queues.
- `client`: what runs in the client's process (produce, latency, consume). Its producer is that of
  `quorate bench` (`cli.bench`).
- `consumers`: consumer groups; it writes requests itself where a client library is too slow
  (`frames`).
- `compaction`: its speed, and what it costs producers.
- `store`: the embeddable store beside etcd and PySyncObj.
- `checkers`: how fast histories of `jepsen` are judged.
- `reference`: what the machine can do without a broker.
- `wal`: the write-ahead log alone.
"""
