"""What stands open in a running cluster (`quorate security check`), and the texts of
`quorate user`, `quorate acl` and `quorate quota`.

`collector` asks the brokers for their settings, the access rules and the users, and looks at the
certificates of their ports. It makes `facts` of the answers. `rules` judges them, without a
cluster: one function for each subject, in the order of danger. A new rule is a function in the
tuple `RULES`, and a line in `tests/cli/security/test_rules.py`.
"""
