"""Compares what is wanted with what is there, and plans the next steps. All of it is pure.

- `situation`: the metadata, the brokers' reports and the settings that a plan is based on.
- `moves`: the next changes of the partitions' replicas, and why others cannot be made.
- `plan`: these with the votes and the ends of pending operations, as one decision.
- `history`: what the controller remembers between plans.
- `problems`: why a move cannot end, as a text with its cause.
- `listing`: the pending operations and their problems, for operators.

`metadata.quorum.reconciler` collects the reports, and proposes the decisions.
"""
