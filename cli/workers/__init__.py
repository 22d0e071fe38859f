"""With `broker.workers`, `quorate broker start` runs several brokers on one machine.

A broker uses one core. This process runs several as its *workers*, with one settings file,
directory and service for all of them (`metadata.cluster.settings.workers` has the rules). `worker`
describes one of them, and `supervisor` restarts those that exit or hang. `notifications` receives
their reports, in systemd's protocol. `endpoints` serves the machine's metrics and health, which it
collects from the workers.

Workers are ordinary brokers, and do not know of each other: they run `quorate broker start` with
their own settings. Clients and other brokers connect to them directly.
"""
