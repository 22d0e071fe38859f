"""Simulates whole clusters from a seed, with the production engine, log and replicas.

Each simulated node (`node`) has a virtual disk and runs `raftlog.engine` in a virtual process
(`process`). `checked_engine` and `replica` connect the core of every group to the checker. Only
time, the network, the disk and the crash of a process are simulated.

- Start with `cluster`, which is one run. `environment` has what its nodes share, `connections`
  connects them, and `trace` records what happens.
- `options` are drawn from the seed, and `overrides` changes them from the command line.
- `nemesis` injects faults, with `operator` for membership changes and `lease_attack` for leases.
- `group` has the clients, `workload` their history, and `machine` the state machine.
- `runner` runs many seeds (a sweep), `progress` saves a sweep's progress, and `probes` lists the
  rare code paths that a sweep must take.
"""
