"""The key-value store on trio, and its public API.

- `store` is the interface. `namespaces` has its calls on keys, leases and locks, and `auth` those
  for users and roles. `leases`, `locks`, `views` and `events` build on it. `view_copies` is the
  dict that a view returns, and `patterns` has `pages` and `update`.
- `own_leases` and `shared_leases` put a lock's key into its queue, in which `queues` waits.
  `releases` tells an early release of a lock from its loss.
- `leaders` follows an election, and `updates` lets any thread or task wait for that, or for a view.
- `opening` runs a member in this process, for which `member` implements the interface. `bootstrap`
  handles the first start, `full_disk` the wait for space, and `peers` the others' addresses.
  `on_failure` tells the program of the member's end.
- `client` implements the interface for members in other processes, and `dialling` picks one of
  them. `stalls` notices one that cannot serve. `client_connections` has both ends of those
  connections, and `protection` their secrets and TLS. `guest_service` joins them to a member.
  `certificate_rule` keeps clients without a certificate out of a port that has only TLS.
- `etcd` is the port for clients of etcd's API.
- `snapshot_files` saves files, `snapshots` restores them, and `copying` copies into a running
  store. `salvage` advises on a directory that an interrupted write has damaged.
- `threads` runs a store for programs without trio, and `options` has the types of their options.
  `direct_calls` runs their gets and puts without a task, and `event_reader` their watches.
  `blocking_methods` and `blocking_held` are the parts of `metadata.blocking`.
  `signals` lets such a program exit while its store is still opening. `futures`, `locking` and
  `statements` keep a signal handler's exception from leaving a lock held.
- `calls` makes callbacks awaitable, and `background` runs tasks beside a `with` block.
- `blocks` explains mistakes with `with`, and `green_threads` refuses gevent and eventlet.
"""

from metadata.store.host.green_threads import refuse_green_threads

refuse_green_threads()  # Importing trio would fail, without saying why.
