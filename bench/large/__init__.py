"""Large data and many partitions: `make bench PARTS=large`, or `python -m bench.large [ROW ...]`.

- `replay`: a producer beside consumers of old data on a `slow_disk`, in turn with Apache Kafka.
- `growth`: memory and start with 2 GB and with 20 GB, and their deletion.
- `terabytes`: one broker with 10 TB of `sparse_segments`.
- `writes`: bytes written for each byte produced; then disks that are too slow for it.
- `many_partitions`: starts with 5,000 partitions.

`run` has the variables that scale them down, and `report` prints each figure beside the wanted one.
`machine` measures what limits them: waits for a core, and a bare sync.
"""
