"""The engine's side of the network: one link per peer, which all groups share.

`links` handles all peers and `peer` the liveness of one. `heartbeats` is the frame that covers
every steady group, `handshake` the first frame in each direction. `identities` keeps out stale
directories and second processes of a node, by the `timelines` of their directories, which
`known_timelines` stores and exchanges. `transport` is the protocol that a host implements.
"""
