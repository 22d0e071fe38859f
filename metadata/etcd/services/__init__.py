"""The services of etcd's API: they answer calls from the store's member.

- `table` lists all methods, and the pages for GET requests.
- `keys`, `watches`, `leases`, `locks`, `cluster` and `maintenance` have one service or two each.
- `requests` and `responses` convert messages about keys to the store's operations, and its results
  to messages.
- `sending` sends large responses in pieces; `health` answers probes.
- `backend` is what they share; `waiting` is the queue of a lock or an election.
"""
