"""Prepares the files of a new cluster, for the commands and for the pytest fixture.

- `formatting` prepares a data directory, with the users that `first_users` parses.
- `security` adds users and TLS to a cluster on this machine, with keys from `certificates`.
- `fixture_settings` checks the settings that a test gives to its brokers.
- `small_disks` fits a cluster on this machine to the free disk space.
"""
