"""`quorate meta`: the key-value store that programs can embed with `metadata`.

`serve` runs a member in this process. All other commands connect to running members, with the same
client that programs use (`metadata.connect`).

`connecting` has what they share: a connection, and errors as exit codes. `keys` has get, put, del,
range and compact, `holding` has lock and elect, `auth` also user and role; the other modules are
named after their command.
"""
