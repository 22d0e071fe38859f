"""The console serves web pages about a cluster, from a process that is one of its clients.

- `app` receives every request. It finds the browser's session (`sessions`, `login`, `oidc`),
  rejects forged or forbidden requests (`guards`), calls a view, and turns errors into pages.
- `views` has a function for each page and action, declared with `routes`. A view takes a `visit`,
  which is one request, and returns data. `rendering` sends that data as JSON, or fills one of the
  `templates`, which use the files in `static`.
- `accounts` holds each user's Kafka clients, `cache` of responses, and view of the cluster's
  `health` and `elections`. `advice` sums the health up in a sentence.
- `site` holds the state of the whole console. Of the cluster's data, only `metrics` and their
  `history` are common to all users, and a visit filters them by the user's permissions.
- `records` searches, decodes and produces records. `paging` splits lists, and `plots` draws charts.

The console has no Kafka credentials of its own. Templates escape everything, and have no inline
script or style. Pages poll instead of holding a connection for updates, because a browser has only
six connections for all its tabs. While no page is open, the console reads nothing but the metrics.
"""
