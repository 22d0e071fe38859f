"""The security APIs: `authentication`, SCRAM `credentials`, `acls`, client `quotas` and
`delegation_tokens`.

What these requests change is stored in the metadata log, so the controller decides
(`metadata.cluster.decisions`). What they show comes from this broker's metadata image.
`partitions.broker.security` enforces the ACLs. `services` defines what the handlers may use of the
broker.
"""
