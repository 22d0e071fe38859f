"""The formats of tiered storage, and consumers' reads of segments in the object store.

The object stores are in `partitions.object_stores`, and the jobs that upload and delete objects are
in `partitions.broker.tiering`.

    folders    says where a partition's objects are
    segments   describes a remote segment and its keys, and a partition's list of them
    tier       has the log entries that change that list, and the state that they leave
    objects    makes a segment's two objects from local files; `index` is the format of one
    manifest   describes a partition in the object store, for a restore without the cluster
    reading    serves consumers, through the broker's `reader` and its `cache`
    downloads  sends the reader's requests, and repeats those that stall
    streams    lets partitions take turns when the cache cannot serve all at once
"""
