"""`quorate group`: groups of all kinds, their members, offsets and lag.

`main` lists, describes and deletes. `reset` moves the offsets of groups without members, also from
CSV `files`. `selection` has the argument that both share. The requests are in
`partitions.client.groups`.
"""
