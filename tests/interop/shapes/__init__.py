"""Every client reads logs of every shape: `make interop ONLY=shapes`.

`table` writes the logs, and `readers` has the clients. Their programs only consume, and are called
as `tests.interop.old_clients` describes. `tests/live/test_log_shapes.py` runs the clients that need
no installation. The programs obey these variables, as far as their libraries can:

    ISOLATION_LEVEL  read_committed or read_uncommitted
    VALUE_PREFIX     the deserializer raises an exception at a value that begins otherwise
    PAUSES           if set, all partitions are paused and resumed after each record
"""
