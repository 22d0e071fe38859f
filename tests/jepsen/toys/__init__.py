"""Small replicated systems, each with one bug and a correct twin, that measure the suite.

`cluster` replicates a log, `services` has the state and the clients on top of it, and `catalog`
lists the bugs. `virtual` runs them through the suite's live runner on virtual time.

    python -m tests.jepsen.toys

counts the seeds for the table of docs/jepsen/bugs.md.
"""
