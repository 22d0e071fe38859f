"""`quorate meta` runs and uses the key-value store that programs can embed with `metadata`.

`serve` runs a member in this process. Most other commands connect to running members, with the same
client that programs use (`metadata.connect`). `recover`, `snapshot restore` and `user reset-root`
work on a data directory instead.

`main` defines the group. `connecting` opens the connection, and converts the store's errors. `keys`
has get, put, del, range and compact, `holding` has lock and elect, and `auth` also has user and
role. The other modules are named after their command.
"""
