"""Many operations are tested through their commands, so these tests have the same fixtures."""

from tests.kits.cli.runner import mock, quiet, quorate, simulated

__all__ = ["mock", "quiet", "quorate", "simulated"]
