"""Keeps the loop from waiting for the disk: reads of the core, and the amount of unsynced data."""
