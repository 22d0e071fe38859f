"""The schema registry: a client of the brokers, with its state in the compacted topic `_schemas`.

Any number of instances serve at once, and none of them is a leader. Each has all schemas in memory.
The logic is coroutines over `partitions.client`, so it also runs against simulated brokers; HTTP is
in `cli.servers.registry`.

Rules:

- An id has one schema, for ever. A change is only committed if no other record lies between the
  state that it was decided on and its own records (`writer`). The log remembers the highest id even
  if that schema is deleted (`records`), or its record is unreadable (`state`).
- What one instance has acknowledged, every instance answers: a read first asks where the log ends
  (`reader`). Only a known id is answered from memory, so a deletion is acknowledged a little later.
- Compaction changes no answer, also if other registries have written the topic (`foreign`,
  `repairs`).
- Schemas are parsed only for the request that needs it, never on the event loop and never while the
  writer is held (`checks`). `formats` knows Avro, Protobuf and JSON Schema, but no subjects or ids.

Start reading at `registry`, then `writer` and `changes`.
"""
