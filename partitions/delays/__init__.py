"""Waiting rooms: topics whose records brokers append to another topic when they are due.

`times` reads a record's due time from its headers, and `batches` does so for whole batches.
`progress` says which records are done, and the `index` finds the others in the order of their
times.
"""
