"""The work of leaders for tiered topics."""
