"""Metrics in Prometheus' formats, for the broker and the store.

- `metric`: the definition of one. A service has a table of them, from which its documentation is
  generated too.
- `exposition`: writes rows as text. Values are plain integers, read where they are counted.
- `parsing`: reads that text.
- `pauses`: counts the pauses of an event loop.
- `process`: the metrics that every process has.
"""
