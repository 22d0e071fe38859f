"""APIs of security: authentication, SCRAM credentials, ACLs, and quotas of clients.

Each module serves the requests of one subject. What they change is in the metadata log, so the
controller decides (`metadata.cluster.decisions`); what they show comes from this broker's image.
The ACLs themselves are applied by `partitions.security`.
"""
