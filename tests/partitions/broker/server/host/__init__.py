"""Tests of partitions.broker.server.host."""
