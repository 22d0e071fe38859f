"""Processes, signals and meshes for tests of hosts."""
