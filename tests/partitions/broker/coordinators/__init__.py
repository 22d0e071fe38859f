"""Tests of partitions.broker.coordinators."""
