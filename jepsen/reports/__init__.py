"""HTML reports of runs. Each is a single file without scripts, and needs no network.

`run_directories` creates and reads the directories of runs. `report` creates the page from a run's
results and history. Its parts are:

- `losses`: the acknowledged writes that were lost.
- `anomalies`, with their meanings from `glossary`, and links to their `moments` in the history.
- `suspects`: the faults that preceded them.
- `performance`: latency and rate, on `charts` that show the `fault_windows`.
- `timeline`: the operations of each client.
- `offsets`: logs in the order of sending.
- `cycles`: transactions that contradict each other.

`outcomes` has the words and colours for results, and `junit` writes verdicts as JUnit XML.
`bug_report` collects the files that explain a verdict in one folder, without their `secrets`.

Histories may contain any text, so pages are built as trees (`markup`), and the standard library
escapes their text. Pages of long histories stay small: overlapping points are drawn once, and all
lists are limited.
"""
