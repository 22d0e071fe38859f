"""Topics as Arrow tables, for `quorate.read_table` and `quorate sql`.

`snapshot` fixes the offsets and fetches their records. `columns` chooses a decoder of `formats` for
each key and value, and `table` puts the rows together. `query` gives tables to DuckDB, and
`results` writes what it returns. Only `options` can be imported without the extra `tables`.

A stream has one schema, which is known before its first row. So types come from the registry and
from a sample, and a later record that they cannot hold exactly is an error.
"""
