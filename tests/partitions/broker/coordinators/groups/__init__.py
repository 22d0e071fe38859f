"""Tests of groups: their records, the coordinator, and a state machine for each protocol."""
