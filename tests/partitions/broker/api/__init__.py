"""Tests of the API handlers, driven through a KafkaSession with encoded requests."""
