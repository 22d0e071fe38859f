"""The coordinators of consumer groups, share groups, streams groups and transactions.

A coordinator is the in-memory state of the leader of one partition of an internal topic:
`__consumer_offsets`, `__share_group_state` or `__transaction_state`. The partition's log holds that
state. The coordinator decides which records to write next, and answers a request when its records
are committed.

- `groups`: the members and committed offsets of all kinds of groups, and share groups' deliveries.
- `transactions`: the transaction coordinator.
- `runtime`: what all coordinators share, such as loading the log and appending to it.

The package follows these rules:

- It has only state machines, which reach no clock, randomness, disk or network by themselves. Times
  are passed in as monotonic microseconds, and random names as strings.
- A coordinator serves one confirmed leader epoch of one partition, after it has loaded the whole
  log up to the high watermark. Until then clients get COORDINATOR_LOAD_IN_PROGRESS.
- A request is acknowledged only after its record is committed.
- When the leadership is lost, all state is dropped and pending requests are answered with
  NOT_COORDINATOR. The next leader loads the log, and members continue with that leader.
- The memory that clients can use for members, pending requests and records is bounded.

Start reading at `groups`.
"""
