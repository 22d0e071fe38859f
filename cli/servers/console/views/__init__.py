"""The pages and actions of the console, in one module for each subject.

- The cluster is shown by `overview`, `brokers`, `consensus` and `activity`.
- Its data is shown by `topics`, `records`, `sending`, `delays`, `groups`, `queues`, `schemas` and
  `store`.
- `access` manages users, ACLs and quotas.
- `forms` and `lags` are helpers, and `table` lists the routes of all modules.

A view queries the brokers through the visit's client, and returns the same data for its template
and for JSON. Whatever several tabs would request goes through the cache, `visit.shared`. A list is
paged before the details of its rows are requested.
"""
