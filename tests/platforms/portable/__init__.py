"""A folder for PYTHONPATH, with which a process and its children lack what only Linux has."""
