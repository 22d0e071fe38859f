"""Decodes batches of Avro, Protobuf and JSON values into Arrow arrays.

A column's type is found in three steps. First, the decoder of each schema version infers a type
from that version's values. Then the module `resolution` matches the versions' fields by the rules
of Avro and Protobuf. Last, `merging` finds one type for all, by field name. Decoded values follow
the same path: `steps` renames and fills in their fields, and `conversion` casts them to that type.

- `decoding` defines the decoders' interface. The decoders are `avro` with `avro_columns`,
  `protobuf`, and `json_values` with `json_types` and `json_schema`.
- `arrow_types`, `numbers` and `times` have helpers for types.
- `selection` describes the fields that a query uses.
"""
