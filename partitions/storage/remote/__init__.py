"""Old segments in an object store.

`object_store` is the seam: what a broker asks of one, with results as callbacks on the event loop.
The real ones are in `partitions.server.host.object_stores`, and that of simulations is
`partitions.testing.object_store`. `folders` says where a partition's objects are.

    segments   a remote segment's description and keys; a partition's list of them
    tier       the entries that change the list, and the state that they leave
    objects    makes a segment's objects from a local file; `index` is the format of one
    reading    reads of consumers, through the broker's `reader` and its `cache`;
               `streams` lets partitions take turns
"""
