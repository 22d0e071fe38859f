"""The services of etcd's API, which answer calls from one member of the store.

- `table` lists all methods, and `admission` authorizes each request. `leader_requirement` fails
  the calls that ask for an error without a leader.
- `keys`, `watches`, `leases`, `locks`, `auth`, `cluster` and `maintenance` have one or two services
  each.
- `requests` converts messages to the store's operations; `responses` converts the results back.
- `sending` sends large responses in pieces.
- `health` answers probes, and `pages` serves /version and /metrics.
- `backend` is what the services share; `waiting` is the queue of a lock or an election.
"""
