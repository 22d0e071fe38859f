"""Tests of partitions.broker.storage, on a virtual disk that loses what was not synced."""
