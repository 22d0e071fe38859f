"""For tests of our clients and tools."""
