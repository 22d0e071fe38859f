"""Tests of partitions.clients."""
