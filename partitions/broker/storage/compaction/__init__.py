"""Log compaction: only the latest value of each key is kept (`cleanup.policy=compact`).

A partition's log has two parts. New entries are in the segments of the Raft log. Committed, sealed
segments are compacted from time to time: their latest values move to files of their own, below the
Raft log, and become part of the partition's snapshot. Records keep their offsets, so that there are
gaps. Each replica compacts its own files. A follower that needs an entry from the compacted part
gets a snapshot with these files.

The log knows the files, and a child process does the work. Start reading at `part` or `compact`.

    shared   job, messages    what the log asks of the process, and the result
             names, index     the names and the index of compacted files
             memory           what fits into the broker's memory limit
    log      part, files      the compacted files of one log, and reads from them
             adoption         what can be compacted, and whether a result still fits
             bounds           where a job ends that would be too large for its messages
             periods          which files must not be merged, so that retention can delete them
             stream           sends the files to a follower, where `receiving` writes them
    process  process, serving the child process, and its exchange with the broker
             compact          the passes of one compaction
             filtering        which records stay, by `latest_positions` and `transactions`
             reading, writing the files' I/O, which `pace` throttles
"""
