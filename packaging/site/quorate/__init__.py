"""quorate's libraries under one name. Each is imported when it is first used.

| Name | What it is | The same module as |
|---|---|---|
| `quorate.store` | the replicated key-value store | `metadata` |
| `quorate.testbroker` | brokers for tests | `partitions.testbroker` |
| `quorate.suite` | what a system under `quorate jepsen` needs | `jepsen.adapter` |

`quorate.read_table` gives a topic to polars, pandas or DuckDB. Its errors are here too; all are
kinds of `quorate.Failed`.

PYTEST_DONT_REWRITE: it may be imported before pytest.
"""

from typing import TYPE_CHECKING

from quorate import _aliases

__all__ = [
    "__version__",
    "bad_day",
    "kafka_broker",
    "read_table",
    "AuthenticationFailed",
    "ClusterUnavailable",
    "Denied",
    "Differs",
    "Failed",
    "Invalid",
    "NotFound",
    "SampleTooSmall",
    "TimedOut",
    "Unreachable",
    "UnreadableRecord",
    "store",
    "suite",
    "testbroker",
]

if TYPE_CHECKING:
    from partitions.clients.tools.errors import (
        AuthenticationFailed,
        ClusterUnavailable,
        Denied,
        Differs,
        Failed,
        Invalid,
        NotFound,
        TimedOut,
        Unreachable,
    )
    from partitions.clients.tools.tables.options import SampleTooSmall, UnreadableRecord
    from partitions.clients.tools.tables.read_table import read_table
    from partitions.testbroker import bad_day, kafka_broker
    from quorate import store, suite, testbroker
    from raftlog import __version__
else:
    __getattr__ = _aliases.attribute
    __dir__ = __all__.copy
    _aliases.install()
