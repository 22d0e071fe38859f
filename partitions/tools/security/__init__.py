"""Operations on users, ACLs and quotas, and what stands open in a running cluster
(`quorate security check`).

`collector` asks the brokers for their settings, the ACLs and the users, and looks at the
certificates of their ports. It makes `facts` of the answers. `rules` judges them, without a
cluster: one function for each subject, in the order of danger. A new rule is a function in the
tuple `RULES`, and a line in `tests/partitions/tools/security/test_rules.py`.
"""
