"""Searches, decodes and produces the records of a topic for the console.

A search is a series of short steps. Each is one request of the browser, and the offsets that are
left travel in its URL (`cursors`). So the console keeps no running search, and a search stops when
its tab stops polling.

`scan` runs a step: it decides which partition is fetched next, and merges the records by time.
`chunks` reads one Fetch response in a thread, and `cli.records.filters` selects its records.
`decoding` turns a key or a value into text, and `schemas` decodes and encodes with the schema
registry. `sending` produces a record, and `placing` chooses the partition for its key.
"""
