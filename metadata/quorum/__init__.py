"""The metadata quorum in a broker: Raft group 0, and the requests between brokers around it.

- `replica`: every broker's replica of group 0, with the image that its entries build.
- `members`: which brokers vote. The others are learners of the group.
- `fetch`: serves the image to brokers of the previous release that have no replica.
- `controller`: the leader of group 0, which serves operations and writes their records.
- `reconciler`: moves replicas and votes, by the `pending_operations` and the brokers'
  `disk_reports`.
- `client`: a broker's connection to the controller: registration, heartbeats, forwarded requests.
- `controller_placement`: moves the controller to a voter that is connected to more of the others.
- `description`: the quorum as its leader sees it, for DescribeQuorum.
- `leader_notices`: exchanges the partitions' leaders between brokers; they are never logged.

All of it is synchronous and uses only the interfaces of `raftlog.seams`, so it runs unchanged in
simulations.
"""
