"""Compares the wanted placement of replicas and votes with the actual one, and plans the next
steps.

Nothing here does I/O. `metadata.cluster.quorum.reconciler` collects the brokers' reports, and
proposes the decisions.

- `situation` holds the input of a plan: the metadata, the reports and the settings.
- `moves` plans the next reassignments, and finds out why others are stuck.
- `repair_space` limits the disk space that automatic moves may use.
- `plan` combines moves, changes of voters and completed operations into one decision.
- `history` keeps what the controller remembers between plans.
- `problems` describes why a move is stuck.
- `listing` lists the pending operations and their problems for operators.
"""
