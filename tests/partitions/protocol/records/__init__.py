"""Tests of partitions.protocol.records."""
