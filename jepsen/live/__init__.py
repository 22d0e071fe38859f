"""Runs with real processes and real time.

`runner` runs the clients of a workload while `nemesis` injects faults, and records the history.
After the heal, each client continues until a write succeeds, and then reads all data. Clients and
systems block, so they are called in threads.

`fixture_brokers` has the brokers of the pytest plugin, with faults on request.
"""
