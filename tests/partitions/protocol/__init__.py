"""Tests of partitions.protocol."""
