"""`quorate apply`: makes a cluster have what a file declares, and deletes nothing.

`file` reads and checks the file, without a cluster. A queue becomes two topics and a group's
settings there. `topics` and `schemas` compare these `declarations` with a cluster, and return the
`ApplyStep`s that are missing. `applying` takes the steps, and compares again until none is left.
`overlapping` works on several declarations at the same time.
"""
