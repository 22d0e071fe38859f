"""Runs the metadata quorum in a broker: Raft group 0, its controller, and the requests around it.

On every broker:

- `replica` is the replica of group 0, with the image that its entries build.
- `client` registers the broker, sends its heartbeats, and forwards requests to the controller.
- `position` waits until the broker's image is up to date.
- `leader_notices` exchanges the partitions' leaders, which are never logged.
- `visibility` waits until all brokers know a new topic's leaders.
- `user_list` reports the users in a container's variables.
- `groups` and `first_users` describe files in the data directory.

On the controller, which is the leader of group 0:

- `controller` serves the operations that `controller_operations` defines. `object_store_proofs`,
  `stop_reservations` and `targets_first` help with single operations.
- `proposals` writes decisions to the log, and responds once they are final.
- `members` changes which brokers vote. The others are learners of the group.
- `retention_agreement` stores the retention on which the brokers' files agree.
- `reconciler` moves replicas and votes, based on `pending_operations` and `disk_reports`.
- `controller_placement` hands the leadership to a voter with better connections.
- `description` describes the quorum, for DescribeQuorum.

All of this uses only the interfaces of `raftlog.seams`, so it runs unchanged in simulations.
"""
