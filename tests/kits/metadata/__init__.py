"""Samples of a cluster's metadata and settings."""
