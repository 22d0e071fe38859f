"""Moves partitions to other brokers, and waits until they have moved.

A command makes a plan, the new brokers of each partition, from the present layout; `balance`
computes plans, and `files` reads them. `moving` submits a plan to the controller, and from then on
the cluster carries it out, whether the command waits or not. `progress` computes what a wait
prints. `leaders` moves only leaderships.

`pending_operations` has the controller decommission, replace or re-replicate a whole broker.
`lost_replicas` advises the operator when a partition's only replica is lost.
"""
