"""The runtime of every coordinator: state that is kept in an internal topic.

One partition of the topic has one coordinator, where the partition's leader is. `loading` reads the
log when a leadership is confirmed, `appending` writes changes and applies them when they are
committed, `coordinator` asks a majority before results are returned, `raftlog.time_slices`
divides long work. `coordinators` finds the coordinator of a group or a transactional id.

What the state means is not known here. A kind of coordinator has a module that encodes its records
(`state.RecordCodec`, with `record_codec`), and gets every change when it is committed. The topics
are compacted, so that their logs stay short.

Start reading at `state`, then `appending`.
"""
