"""The same requests to Apache Kafka and to quorate, and their responses compared field by field.

A *sequence* is a function of a random generator and a `client.Client`. It runs once against each
system with the same seed, so it may use the ids of earlier responses. `families` has the sequences,
`normalization` all that is not compared as it is, and `differences` reads the accepted ones from
the manual. Start reading at `run`.
"""
