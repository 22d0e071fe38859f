"""Tests of classic groups: transcripts by topic, and a simulation."""
