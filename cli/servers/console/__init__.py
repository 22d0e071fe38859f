"""The console: pages about a cluster, served by a process that is one of its clients.

A view (`views`) is a function from a `visit` to data, which is sent as JSON or given to its
template. `routes` declares views. `app` stands before all of them: it finds the `sessions`, refuses
what is forged or forbidden, and turns errors into pages. Each user has one of the `accounts`, with
clients, a `cache`, and the `health` of the cluster. Only `metrics` and their `history` are common
to all users, and a visit filters them by the user's permissions.

Rules: the console has no login of its own. Templates escape everything, and have no inline script
or style. Pages ask again instead of being told, because a browser has only six connections for all
its tabs. Nothing but the metrics is read while no page is open.
"""
