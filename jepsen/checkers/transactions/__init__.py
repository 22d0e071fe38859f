"""Checks whether transactions have an order that the consistency model allows.

- `list_append` checks transactions that append to lists and read them, `registers` those that write
  values, and `logs` those on logs like Kafka's.
- `dependencies` has the graph of transactions that these three derive.
- `cycles` finds transactions that would have to come before themselves.
- `explanations` describes anomalies, and `differences` shortens their reads to where they differ.
- `long_fork` is a checker that needs no graph.
- `isolation` has the consistency models.
"""
