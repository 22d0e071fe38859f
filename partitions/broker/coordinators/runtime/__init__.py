"""The code that all coordinators share, which keeps their state both in memory and in an internal
topic.

Each partition of the topic has one coordinator, on the partition's leader.

- `coordinator` is the base class. It confirms the leadership with a majority before results are
  returned, and divides long jobs into short steps with `raftlog.time_slices`.
- `guard` catches a coordinator's unexpected exceptions, so that only this coordinator fails.
- `loading` reads the log when a leadership is confirmed.
- `appending` writes changes, and applies them when they are committed.
- `open_changes` holds back the changes of open transactions.
- `coordinators` finds the coordinator of a group or a transactional id, and replaces one that has
  failed. `coordinator_calls` calls it on any broker.
- `state` and `record_codec` have what a kind of coordinator needs to encode its records.

The runtime does not interpret the state. A kind of coordinator supplies a `state.RecordCodec`, and
gets every change when it is committed. The topics are compacted, so that their logs stay short.

Start reading at `state`, then `appending`.
"""
