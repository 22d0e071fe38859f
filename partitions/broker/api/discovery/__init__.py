"""The APIs that clients call first, to find API versions, brokers, topics, leaders and
coordinators.

`api_versions`, `metadata`, `describe_cluster`, `describe_topic_partitions` and `find_coordinator`
each handle one API, from this broker's copy of the metadata. `metadata_cache` keeps encoded
responses, since thousands of clients send the same request at once. `leader_guesses` names likely
leaders during a network partition. `services` defines what the handlers may use of the broker.
"""
