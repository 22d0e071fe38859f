"""Admin operations on a cluster, over the Kafka protocol.

`connecting` gives an operation its client (`partitions.client`), and gives errors their types.
The other modules are operations by subject: coroutines that take this client, and also run in
simulation. `broker_views` queries every broker, and `health` evaluates the answers.
"""
