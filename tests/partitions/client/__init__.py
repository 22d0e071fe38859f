"""Tests of partitions.client."""
