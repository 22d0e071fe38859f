"""Delay topics: brokers append their records to another topic when they are due.

`times` reads a record's due time from its headers, and `batches` does so for whole batches.
`progress` says which records are done, and the `index` finds the others in the order of their
times. `waiting` joins these with the `cancellations`, on every replica (`replicas`).

The leader changes the `state` through `control_entries` in the log. Its `delivery` sends batches
(`packing`) to the `targets`. What they refuse is `kept`, and `moving` takes it out of retention's
way.
"""
