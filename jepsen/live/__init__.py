"""Test runs with real processes and real time, as opposed to simulations.

`runs` carries out a run from the system's start to the report, and `user_errors` explains the
mistakes of a user's adapter or workload.

`runner` runs the clients of a workload while `nemesis` injects faults, and records the history.
After the heal, each client continues until a write succeeds, and then reads all data. Clients and
systems block, so `threaded_client` and `adapter_calls` call them in threads, with deadlines.
Meanwhile, `periodic_check` has a `checker_process` check the history, and `failovers` watches the
`leaders`. `roles` says which clients only read, and `not_tried` which bugs a run had no chance to
show.

`fixture_brokers` (with `fixture_cluster`) and `fixture_store` (with `fixture_member`) run the
clusters of the pytest fixtures `kafka` and `metadata_store`, with faults on request.
"""
