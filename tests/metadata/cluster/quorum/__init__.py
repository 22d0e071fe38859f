"""Tests of metadata.cluster.quorum."""
