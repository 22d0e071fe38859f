"""Moves partitions to other brokers, and waits for it.

A command makes a plan, the new brokers of each partition, from the present layout; `balance` and
`files` help with that. `moving` hands it to the controller. From then on the cluster carries it
out, whether the command waits or not. `progress` has the arithmetic of what a wait prints.
"""
