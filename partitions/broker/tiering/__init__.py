"""The jobs of tiered storage: leaders upload, describe and delete objects. The code is sans-I/O.

    service         checks the broker's tiered replicas periodically; start reading here
    leader          runs the jobs of one partition during one term of its leader
    scheduler       queues all jobs, and backs off after failures
    claim           decides whether a partition's folder belongs to this log
    garbage         decides which objects may be deleted
    turns           decides which pages the periodic listings of `leader` and `scrub` cover
    local_copies    deletes local segments that are in the object store
    deleted_topics  deletes the objects of deleted topics
    restore         copies the objects of a restored partition from its source
    scrub, moving   find bad objects, and those that a new URL lacks, both with `checks`
    ownership       decides whether this cluster may change the object store at all, by the
                    `owner_tokens` there; `owned_store` enforces that for all jobs
    job_context     bundles what the jobs use of their broker

A log *names* an object once a committed entry has added it to the log's list of remote segments.
The rules:

- Only the cluster that owns the folders writes there, and it deletes nothing soon after a start.
- An object's key has the term of its upload, and only the leader of that term names it in the log.
- A local copy is deleted only after the log names its object, and the object was seen with its
  size.
- Nothing is uploaded or deleted in a folder that has records which the log lacks.
- An object is deleted only after a manifest without it is stored.
- Nothing here holds up the log: an object store that fails only makes the local part longer.
"""
