"""A test suite in the style of Jepsen, which checks that a system keeps its guarantees under
faults.

    quorate jepsen run --system etcd --workload append --time-limit 30

A run starts a system on this machine, runs clients while faults are injected, heals all faults,
reads all data again, and checks the history of the clients. Start reading at `live.runs`.

Users import `adapter`, which has the public names for adapters of other systems, and pytest imports
`pytest_plugin`, which has the fixture `metadata_store`. The folders are layers, and each imports
only from those below it in this list:

- `tools`: the check of foreign histories, the server of reports, and the presets.
- `simulated`: the workloads and checkers on brokers with a virtual network, clock and disk.
- `live`: runs with real processes.
- `reports`: the directory of a run, and the HTML pages about it.
- `faults`: the faults, and their schedule.
- `remote`: nodes on other machines, over SSH.
- `systems`: how to start, kill and stop the systems under test.
- `links`: network links between nodes and to clients, which can be cut and slowed.
- `workloads`: the operations of the clients, the loop that drives them, and their checkers.
- `hosts`: the machine of a node, and its processes.
- `mutants`: deliberate bugs in quorate, which have to be detected.
- `plugins`: how users' adapters and workloads are imported, configured and called.
- `disks`: disks that fail, fill up and lose power.
- `clients`: how each kind of system executes the operations.
- `checkers`: find anomalies in a history. They are pure, and fast enough for hours of history.
- `histories`: the operations of a run, and their file formats.

Rules:

- An operation completes as `ok`, `fail` (it certainly had no effect) or `info` (unknown). Checkers
  accept that an `info` operation took effect at any later time, or never.
- A history contains what the clients observed. Checkers use nothing else.
- Each anomaly is tested with a history that has it: a checker that never failed proves nothing.
- Faults are rotating random subsets, drawn from the seed. The empty subset is one of them.
- Faults that are impossible on a machine are reported as "not injectable", never silently omitted.
- Systems run as released. Faults come from outside: signals, links, clocks. Only quorate's own
  nodes can have failing disks and deliberate bugs; the results then say so.
"""
