"""Topics as Arrow tables, for `quorate.read_table` and `quorate sql`.

`snapshot` fixes the offsets and fetches their records. `columns` chooses a decoder of `formats` for
each key and value, `layout` merges their versions, and `table` puts the rows together. `usage`
finds what a query names, and `query` gives these columns to DuckDB. Only `options` and
`read_table` can be imported without the extra `tables`.

A stream has one schema, which is known before its first row. So types come from the registry and
from a sample, and a later record that they cannot hold exactly is an error. If a larger sample
would cure that, `query` starts again.
"""
