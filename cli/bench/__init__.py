"""`quorate bench` puts load on any Kafka cluster, and reports its throughput and latency.

A `plan` describes the run. `rounds` runs one trial (a *round* in the code) against one cluster, on
a topic from `topics`. In a trial, `producing` writes as fast as the cluster accepts, `reading`
fetches those records without decoding them, and `pacing` writes at a fixed rate. `report` turns the
trials into figures and remarks, and `page` plots them. The project's own benchmarks use `producing`
too.

Rules:

- A latency begins when the record was due, not when it was sent. So a stall counts for every record
  that it has held up, and not only for those in flight (no coordinated omission).
- A figure comes with a remark if the client may have been the bottleneck, or if records have
  failed.
- Nothing is kept for each record: `statistics` has summaries of a fixed size.
"""
