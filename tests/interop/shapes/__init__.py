"""Every client reads logs of every shape: `make interop ONLY=shapes`.

`table` writes the logs, and `readers` has the clients. Their programs only consume, and are called
as `tests.interop.old_clients` describes. They take their isolation level from the variable
ISOLATION_LEVEL. `tests/live/test_log_shapes.py` runs the clients that need no installation.
"""
