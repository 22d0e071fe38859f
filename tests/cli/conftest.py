"""Fixtures for the command line's tests."""

from tests.kits.cli.runner import mock, quiet, quorate, simulated

__all__ = ["mock", "quiet", "quorate", "simulated"]
