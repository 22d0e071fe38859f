"""Finds, shows and sends the records of a topic.

A search is a series of short steps. Each is one request of the browser, and the offsets that are
left travel in its address (`cursors`). So the console keeps nothing for a search, and a search ends
when its tab stops asking.

`scan` makes a step: it decides which partition is fetched next, and merges the records by time.
`chunks` reads one fetch, in a thread, and `cli.records.filters` says which of its records are
wanted. `decoding` turns a key or a value into text, and `schemas` does that by its schema, and
back. `sending` writes a record, and `placing` finds the partition of its key.
"""
