"""Nodes on other machines, over SSH.

`logins` says where they are. `connection` starts the agent of `node` on one of them, and calls it.
`hosts` runs a node's processes through the agent, with the `files` that its adapter has written
here. `machines` are the links between them. Nothing is installed on a machine, and its agent
removes all that a run has left there, however the run ends.
"""
