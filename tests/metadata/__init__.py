"""Tests of metadata: `histories` draws random valid records beside a dictionary oracle."""
