"""The schema registry: a client of the brokers, with its state in the compacted topic `_schemas`.

Any number of instances serve at once, and none of them is a leader. Each has all schemas in memory.
The logic consists of coroutines over `partitions.clients.kafka`, so it also runs against simulated
brokers. HTTP is in `cli.servers.registry`. Brokers read the topic too, so its `records` and the
`state` that they build are in `partitions.protocol.schemas`, as is `foreign`.

Rules:

- An id stands for one schema, forever. A change is only committed if no other record lies between
  the state that it was decided on and its own records (`writer`). The log remembers the highest id
  even if that schema is deleted (`records`), or its record is unreadable (`state`).
- Once an instance has acknowledged a change, every instance's answers include it, because a read
  first catches up with the end of the log (`reader`). Only a lookup of a known id is answered
  straight from memory, so a deletion is acknowledged a little later.
- Compaction changes no answer, even if other registries have written the topic (`foreign`,
  `repairs`).
- Schemas are parsed only for the request that needs it, never on the event loop and never while the
  writer is held (`checks`). `formats` knows Avro, Protobuf and JSON Schema, but no subjects or ids.

Start reading at `registry`, then `writer` and `changes`. The remaining modules:

- `admission` decides whether a subject takes a new schema, also for `quorate apply`.
- `codes` has the error codes.
- `topic` creates or validates the topic.
- `review` reports what would be lost by taking over another registry's topic.
"""
