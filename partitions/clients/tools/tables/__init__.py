"""Reads topics as Arrow tables, for `quorate.read_table` and `quorate sql`.

A stream has one schema, which must be known before its first row. So types come from the schema
registry and from a sample of the records, and a later record that they cannot hold exactly is an
error. If a larger sample would cure that, `query` starts again.

- `read_table` is the public function, and `options` has its options and errors. Only these two
  modules can be imported without the extra `tables`.
- `snapshot` fixes the offsets to read, `fetching` fetches their records, and `latest` keeps only
  the latest value of each key.
- `columns` decodes keys or values. `schemas` finds the decoder in `formats` for each, and `layout`
  merges the schema versions into one type.
- `table` puts the rows together, and `frames` converts them for pandas.
- `usage` finds the columns that an SQL query uses, and `query` gives these to DuckDB. `json_fields`
  warns of fields that are JSON, and `rewriting` prepares results for output.
"""
