"""A live cluster as the source and as the target of a copy.

`source` and `target` move the records. `describing` reads all else that a cluster has, `settings`
decides which settings a target gets, `state` writes groups, ACLs, quotas and users, and `schemas`
adds schemas to a registry that has some already. `copy_states` says of what a topic is the copy.
"""
