"""`quorate bench`: load for any Kafka cluster, and what it shows.

A `plan` says what to do. `rounds` does it with each cluster in turn, on a topic of its own:
`producing` writes as fast as the cluster takes it, `reading` fetches that without decoding records,
and `pacing` writes at a fixed rate. `report` makes figures and remarks of the rounds, and `page`
draws them. The project's own benchmarks produce with `producing` too.

Rules:

- A latency begins when the record was due, not when it was sent. So a stall counts for every record
  that it has held up, and not only for those in flight (no coordinated omission).
- No figure stands alone if the client may have been its limit, or if records have failed.
- Nothing is kept for each record: `statistics` has summaries of a fixed size.
"""
