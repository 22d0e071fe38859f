"""Tests of partitions.clients.kafka."""
