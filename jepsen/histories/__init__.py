"""Histories: the operations of the clients, with their times. Checkers use nothing else.

`operation` defines the lines of a history. `files` stores histories as JSON lines, `edn` in
Jepsen's format, so that Jepsen's checkers can check ours, and the other way round, with
`plain_edn` for speed. `foreign` completes those of other programs, and `subhistories` prepares
histories for checkers.
"""
