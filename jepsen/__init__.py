"""A test suite in the style of Jepsen, which checks that a system keeps its guarantees under
faults.

    quorate jepsen run --system etcd --workload append --time-limit 30

A run starts a system on this machine, runs clients while faults are injected, heals all faults,
reads all data again, and checks the history of the clients. Start reading at `runs`.

- `workloads`: the operations of the clients, and the checker for their history.
- `clients`: how each kind of system executes these operations.
- `workers`: the loop that drives a client during a run.
- `systems`: how to start, kill and stop the systems under test.
- `adapter`: the public names for adapters of other systems. `options` declares their options,
  `plugins` imports them, `user_errors` explains their mistakes, and `deadlines` ends their calls.
- `hosts`: the machine of a node, and its processes. `remote`: nodes on other machines, over SSH.
- `links`: network links between nodes and to clients, which can be cut and slowed.
- `faults`: the faults, and their schedule. `fault_words` describes them to people.
- `run_directories`: where runs are stored.
- `live`: runs with real processes. `checker_process` checks their history while they last.
- `simulated`: the same workloads and checkers on brokers with a virtual network, clock and disk.
- `disks`, `mutants`: quorate on failing disks, and with deliberate bugs that have to be detected.
  `mutant_matrix` measures how fast they are detected.
- `presets`: options that reproduce published findings.
- `analysis`: checks a history file, which another program may have written.
- `reports`: HTML pages about a run. `report_server` shows those of all stored runs.
- `histories`: the operations of a run, and their file formats.
- `checkers`: find anomalies in a history. They are pure, and fast enough for hours of history.
  `garbage_collection` pauses Python's collector for such work.
- `pytest_plugin`: the fixture `metadata_store`.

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
