"""The pytest fixtures `kafka` and `kafka_broker`, for tests of any project (docs/start/testing.md).

- `fixtures` has the fixtures, and `plugin` registers the settings and the other modules' hooks.
- `clusters` keeps the session's clusters, and `fixed_port` starts the one at `kafka_port` early.
  `scan` predicts its size from the source of the tests.
- `marks` reads a test's marks, and `faults` injects faults into marked tests.
- `cleanup` keeps tests from affecting each other, and `hints` explains where that has hurt a
  client. `outcome` knows whether the current test has failed.
- `overrides` tells a project's own fixtures and settings from ours.

pytest imports this in every project of an environment with quorate, as
`_quorate.partitions.pytest_plugin`. The project may have its own `partitions` or `raftlog`, so
none of our packages is imported by its name, here or in `partitions.__init__`. It may also have
an old pytest, so this uses no stash and no new-style hook wrappers.
"""

from .fixtures import _kafka_faults, kafka, kafka_broker
from .plugin import pytest_addoption

__all__ = ["_kafka_faults", "kafka", "kafka_broker", "pytest_addoption"]
