"""What several folders of tests share. Nothing here imports from the rest of `tests`."""
