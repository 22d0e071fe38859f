"""What three brokers do for one operation, counted instead of timed: `make bench PARTS=counts`.

Times differ by half from run to run; these counts show a change of a few percent. They are of plain
Python, because compiled code has no frames.

- `loads` has the operations, and `tally` counts what a process does for them.
- `simulated` counts in simulated brokers. Its results are the same in every run, and
  `tests/partitions/sim/test_counts.py` holds them.
- `live` counts in real brokers, so also their event loop, sockets and system calls. A busy machine
  gets somewhat lower counts, because more events share a pass.
- `run` is the command.
"""
