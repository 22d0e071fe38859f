"""`quorate jepsen` tests a system's consistency under faults.

`main` defines the group, and `suite` has its exit codes and shared options. `run` has the commands
that test real processes, `stored_runs` those for stored runs, and `simulate`, `mutants` and
`brokers` are named after their commands. `machines` has the options that choose the nodes, and
`junit` writes results for CI. `replays` and `seeds` repeat runs, and `option_groups` orders the
help.
"""
