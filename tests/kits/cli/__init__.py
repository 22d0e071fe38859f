"""For tests that run commands."""
