"""Connects the engine to its peers, with one link per peer that all Raft groups share.

links            the output queues and heartbeats of all peers
backpressure     the turns of the groups that wait for a full link
peer             one peer's liveness, and the groups that its heartbeats stand in for
heartbeats       the format of that shared heartbeat
commits          the commit indexes that travel with it
frames           the types of frames that belong to no single group
handshake        the hello that opens a connection, and its checks
dialing          which of two nodes opens the connection
certificates     the subject and expiry of a TLS certificate
identities       keeps out stale copies of a directory, and second processes of a node
refusals         the rules of `identities`, as pure functions
first_vote       delays the first vote of a process until it would have heard of a clone
timelines        the record of the processes that have run on a directory
known_timelines  stores those records, and exchanges them with the peers
transport        the interface to the network, which a host implements
"""
