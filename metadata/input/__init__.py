"""Parses files and values as people write them, and formats text for people.

- `files` is the one reader of users' files. It knows encodings, line ends and the limits of each
  kind of file, and its errors name the file, the line and the cause.
- `properties` parses Java's format, which Kafka's tools use.
- `settings_files` parses a broker's settings, in TOML or as properties.
- `certificates` reads certificates and keys.
- `dates` parses points in time, and `units` durations, sizes and rates.
- `text` escapes and quotes names for output, and `partition_names` shortens lists of partitions.
- `redaction` hides secrets in settings and logs.

Nothing here knows the command line: `cli.input` has click's types.
"""
