"""Tests of partitions.broker."""
