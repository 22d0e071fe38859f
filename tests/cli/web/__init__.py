"""Tests of `cli.web`."""
