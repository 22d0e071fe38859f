"""What leaders do for tiered topics: upload, describe and remove objects. It is sans-I/O.

`service` looks at the broker's tiered replicas periodically. A partition that it leads has a
`leader` for the term, whose jobs `scheduler` shares out with those of `local_copies` and
`deleted_topics`. `claim` says whether the partition's folder is this log's, and `garbage` which
objects may be removed. A restored partition's leader first copies those of its source (`restore`).
`scrub` finds bad objects, and `moving` those that a new URL lacks, both with `checks`.
`ownership` says whether this cluster may change the object store at all, by the `owner_tokens`
there, and `owned_store` enforces that for all jobs.

Rules:
- Only the cluster that owns the folders writes there, and it removes nothing soon after a start.
- An object's key has the term of its upload, and only the leader of that term names it in the log.
- A local copy goes only after the entry that names its object is committed, and the object
  was seen with its size.
- Nothing is uploaded or removed in a folder that has what the log lacks.
- An object goes only after a manifest without it is stored.
- Nothing here holds up the log: an object store that fails only makes the local part longer.
"""
