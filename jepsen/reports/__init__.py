"""HTML reports of runs. Each is a single file without scripts, and needs no network.

`report` creates the page from a run's results and history. Its parts are `anomalies` (with
their meanings from `glossary`, and links to their `moments`), `performance` (latency and rate
during faults), `timeline` (the operations of each client), `offsets` (logs in the order of sending)
and `cycles` (contradicting transactions).

Histories may contain any text, so pages are built as trees (`markup`), and the standard library
escapes their text. Pages of long histories stay small: overlapping points are drawn once, and all
lists are limited.
"""
