"""Tests of partitions.broker.replicas."""
