"""`quorate group` manages consumer, share and streams groups, and shows their offsets and lag.

`main` lists, describes and deletes groups. `reset` moves the offsets of groups without members, and
`files` reads and writes offsets as CSV for it. `selection` has the GROUP argument that `main` and
`reset` share. The requests are in `partitions.clients.kafka.groups`.
"""
