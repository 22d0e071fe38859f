"""Checkers for workloads that only other programs run, such as Jepsen's own tests.

`counter` checks additions and reads of a number, `unique_ids` a generator of ids, and `knossos` has
the models of Knossos for the linearizability checker. `jepsen.tools.analysis` offers them by name.
"""
