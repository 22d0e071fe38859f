"""Checkers: find anomalies in the history of a run.

Each checker is for one kind of workload: `queue` for logs like Kafka's (with the version orders of
`logs`), `copies` for copied logs, `offsets` for consumer groups, `share_groups` for workers (with
the locks of `deliveries`), `tables` for compacted topics, `topics` for topic administration,
`linearizability` for registers, `locks`, `watches`, `sets`, `bank`, and the package `transactions`.
The package `foreign` is for workloads of other programs.
These are for all workloads: `availability` and `refusals` (does the system serve after the
heal?), `crashes` (did nodes stop by themselves?) and `coverage` (was enough tested?).

Checkers are pure functions from a history to a `verdict.Verdict`. An operation with an unknown
outcome may have taken effect or not, whichever avoids an anomaly. Every anomaly is tested with
short histories that have it, and with similar ones that do not. Every checker is also tested with
damage to the history of a simulated run.
"""
