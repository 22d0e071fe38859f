"""The machine of a node, and its processes there.

`host` has the interface, and this machine. `process_tree` finds all processes of a node, and
`process_reaper` ends them even if the run is killed. The agent of `jepsen.remote` uses these
modules on other machines too, so they import only each other and the standard library.
"""
