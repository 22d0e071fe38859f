"""The schema registry: a client of the brokers, which keeps the schemas of keys and values.

`formats` knows Avro, Protobuf and JSON Schema: it parses them, decides which changes are
compatible, and turns values into JSON and back. It knows nothing of subjects, ids or Kafka.
"""
