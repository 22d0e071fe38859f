"""Benchmarks: absolute figures beside a reference from the same run, never a timed test.

`make bench` measures three brokers with real clients, in turn with their peers, and prints for each
figure what the same machine does without us. Machines are noisy: compare ratios from one run, and
run more than once.

- `run`: all parts; `python -m bench.run --help` lists them.
- `goals`: the table beside Apache Kafka, etcd and the last release, for both builds.
- `counts`: calls, passes, messages, system calls and copies for one operation.
- `endurance`: all features at once for an hour; it fails if something is lost or grows.
- `start`: how soon a new cluster serves. `python -m bench.fixture`: the same for tests' brokers.
- `cluster` and `kafka`: three brokers of ours, and of Apache Kafka.
- `large`: terabytes, old data on slow disks, and starts with many partitions.
- `many_brokers`: messages, bytes and calls of each broker in large simulated clusters.
- `partition_costs`: what each of many partitions costs, and a restart beside the last release's.
- `queues`: share groups beside Apache Kafka's, and RabbitMQ's quorum queues.
- `client`: what runs in the client's process (produce, latency, transactions). Its producer is that
  of `quorate bench` (`cli.bench`).
- `consumers`: consumer groups; it writes requests itself where a client library is too slow
  (`frames`).
- `compaction`: its speed, and what it costs producers.
- `store`: the embeddable store beside etcd and PySyncObj.
- `checkers`: how fast histories of `jepsen` are judged.
- `reference`: what the machine can do without a broker.
- `wal`: the write-ahead log alone.
"""
