"""Files and values as people write them.

`files` is the one reader of users' files: it knows encodings, line ends and the limits of each kind
of file, and its errors name the file, the line and the cause. `properties` parses Java's format,
which Kafka's tools use. `text` escapes and quotes names for output, and `partition_names`
shortens lists of partitions. Nothing here knows the command line: `cli.input` has click's types.
"""
