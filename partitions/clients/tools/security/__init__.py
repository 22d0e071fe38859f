"""Manages users, ACLs and quotas, and finds a running cluster's security gaps.

`users`, `acls` and `quotas` have the operations of the commands with those names.
`revoking` deletes all of a principal's ACLs except those whose loss would give access.

For `quorate security check`, `collector` requests the brokers' settings, the ACLs and the users,
and inspects the certificates of their ports. The result is `facts`, which `rules` evaluates without
a cluster: one function for each subject, the most dangerous first. A new rule is a function in the
tuple `RULES`, and a line in `tests/partitions/clients/tools/security/test_rules.py`.
"""
