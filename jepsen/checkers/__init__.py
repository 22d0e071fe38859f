"""The checkers, which find anomalies in the history of a test run.

Most checkers are for one kind of workload:

- `queue` checks logs like Kafka's, which `logs` reconstructs; `send_order` adds real-time order.
- `copies` checks copied logs, `tables` compacted topics, and `topics` topic administration.
- `offsets` checks consumer groups, and `share_groups` share groups, with `deliveries`.
- `delays` checks delay topics, with the clock faults that `wall_clocks` tracks.
- `schemas` checks the schema registry.
- `linearizability` checks registers and other `models`, with `linearization_search`.
- `locks`, `semaphores`, `watches`, `sets`, `bank` and `total_queue` check the workloads of those
  names.
- `transactions` checks isolation levels, and `foreign` the workloads of other programs.

The others apply to all workloads, guided by each workload's `expectations`:

- `availability` and `refusals` check that the system serves again after the faults are healed.
  `stalls` measures the outages in which clients hang.
- `crashes` finds nodes that stopped by themselves.
- `answers` checks that each result matches its request.
- `coverage` checks that the run tested enough, and `service` that it did so during its faults.

Checkers are pure functions from a history to a `verdict.Verdict`. An operation with an unknown
outcome may have taken effect or not, whichever avoids an anomaly. Every anomaly is tested with
short histories that have it, and with similar ones that do not. Every checker is also tested with
damage to the history of a simulated run.
"""
