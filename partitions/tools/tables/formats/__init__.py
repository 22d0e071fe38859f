"""Decodes batches of Avro, Protobuf and JSON values into Arrow arrays.

A column's type is found in three steps. A decoder observes the type of its own schema version's
values. `resolution` matches the versions' fields by the rules of Avro and Protobuf. `merging` then
finds one type for all, by field name. Values take the same way: `steps` reshapes them, and
`conversion` casts them to that type.

- `decoding` defines the decoders' interface. The decoders are `avro` with `avro_columns`,
  `protobuf`, and `json_values` with `json_types` and `json_schema`.
- `arrow_types`, `numbers` and `times` have helpers for types.
- `selection` describes the fields that a query uses.
"""
