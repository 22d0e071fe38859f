"""Defines, writes and parses metrics in Prometheus' formats, for the broker and the store.

- `metric` defines a metric. A service has a table of them, from which its documentation is
  generated too.
- `exposition` writes the values as text. They are plain numbers, read where they are counted.
- `parsing` reads that text.
- `pauses` counts the pauses of an event loop.
- `process` has the metrics that every process exports.
"""
