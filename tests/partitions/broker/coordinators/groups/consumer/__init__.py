"""Tests of groups whose partitions the broker assigns: rules, and a simulation."""
