"""The table of `make bench`: both builds beside Apache Kafka, etcd and the last release.

A *row* is one load. Its *sides* take turns with it: the compiled build, the plain one, the peer,
Kafka with our durability, the last release, and the floor, which is what the machine and the client
can do without us.

- `rows` has the table: loads, peers, goals.
- `brokers`, `tools`, `reading` and `stores` have the loads and their floors. `simulating` runs in
  the process of a simulation.
- `builds` says how to run each version of our code, and `systems` starts the sides and keeps those
  that are not measured out of the way.
- `run` gives the turns, and `report` makes Markdown and JSON of them.
"""
