"""Runs the nodes of a system on other machines, over SSH.

- `logins` describes the machines, and how to log in to them.
- `connection` starts the agent (the package `node`) on one machine, and calls it.
- `hosts` runs a node's processes through the agent. `files` copies the files that the node's
  adapter has written locally.
- `machines` implements the links between the machines.

Nothing is installed on a machine, and its agent removes all that a run has left there, however the
run ends.
"""
