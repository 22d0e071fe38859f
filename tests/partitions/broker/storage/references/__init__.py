"""Large batches, which are written only to their segments."""
