"""Simulates whole clusters from a seed, with the production engine, log and replicas.

Each simulated node (`node`) has a virtual disk and runs `raftlog.engine` in a virtual process
(`process`). `checked_engine` connects the core of every group to the checker. Only time, the
network, the disk and the end of a process are simulated.

Start with `cluster`, which is one run. `options` are drawn from the seed, `nemesis` injects faults,
`group` has the clients and `workload` their history, `probes` the rare code paths that a sweep must
take, and `runner` runs many seeds.
"""
