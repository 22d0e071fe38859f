"""`quorate jepsen`: test a system's consistency under faults.

`suite` has what the commands share. `run` has the commands that test real processes, `stored_runs`
those for stored runs; the other modules are named after their command.
"""
