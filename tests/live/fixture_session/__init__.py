"""Somebody else's tests, which `test_fixture_session` copies into a project and runs."""
