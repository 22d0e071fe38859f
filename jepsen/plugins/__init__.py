"""Users' adapters and workloads, as code that the suite loads and calls.

`table` imports them by name, `options` declares and sets their options, and `deadlines` limits the
time of calls into them.
"""
