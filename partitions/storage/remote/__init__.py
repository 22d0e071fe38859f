"""Old segments in an object store.

The stores are in `partitions.object_stores`. `folders` says where a partition's objects are.

    segments   a remote segment's description and keys; a partition's list of them
    tier       the entries that change the list, and the state that they leave
    objects    makes a segment's objects from a local file; `index` is the format of one
    reading    reads of consumers, through the broker's `reader` and its `cache`;
               `streams` lets partitions take turns
"""
