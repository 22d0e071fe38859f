"""Checkers of transactions: is there an order that the consistency model allows?

`list_append` checks transactions that append to lists and read them, `registers` those that write
values, and `logs` those on logs like Kafka's. All derive `dependencies` between transactions.
`cycles` finds transactions that would have to come before themselves, and `explanations` describes
them, with the `differences` of their reads. `long_fork` needs no graph. `isolation` has the
consistency models.
"""
