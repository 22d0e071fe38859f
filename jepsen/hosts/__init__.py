"""Starts, pauses and kills the processes of a node on its machine.

`host` has the interface of a machine, and implements it for the local one. `process_tree` finds all
processes of a node, and `process_reaper` kills them even if the run is killed. The agent of
`jepsen.remote` uses these modules on other machines too, so they import only each other and the
standard library.
"""
