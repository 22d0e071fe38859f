"""Tests of partitions.protocol.wire."""
