"""Histories: the clients' timed operations, which are all that checkers see.

- `operation` defines the lines of a history.
- `files` stores histories as JSON lines.
- `edn` reads and writes Jepsen's format, so that either suite can check the other's histories.
- `foreign` fills in what other programs' histories omit.
- `subhistories` prepares histories for the checkers of single objects.
- `injections` records the faults of a run, for a replay.
- `fault_words` has the names of faults, and describes them to people.
- `garbage_collection` pauses Python's collector during work on a long history.
"""
