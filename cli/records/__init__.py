"""Converts records from and to text, for `quorate produce` and `quorate consume`.

`parsing` reads lines of text, `json_input` reads one JSON object per line with all fields of a
record, and `rendering` writes both forms. `decoding` decodes keys and values by their schemas.
`placement` follows the one of the `partitioners` that has placed a topic's keys.

`ranges` finds the offsets that `quorate consume` reads, and `partition_reader` reads them. In a
consumer group, `joining` fits the settings, `group_consuming` runs a `group_reader`, and
`group_messages` converts what librdkafka delivers.
Both ways end in `printing`, and `encodings` turns bytes into text.
`filters` selects records, for the console too,
with the help of `conditions`, `documents` and `readable`; `selecting` applies a filter for
`quorate consume`.
"""
