"""The APIs that clients call first: API versions, brokers, topics and the partitions' leaders.

They are answered from this broker's copy of the metadata. `metadata_cache` keeps encoded responses,
since thousands of clients send the same request at once. `metadata_queue` makes the large ones.
"""
