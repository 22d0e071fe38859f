"""The CPU time of `quorate produce` and `consume`, beside the tools that people would use instead.

`run` measures the rows, `samples` generates their records, and `with_fastavro` is the peer for
Avro.
"""
