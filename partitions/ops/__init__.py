"""Metrics and health checks of a broker.

A broker with the setting `admin.listener` serves HTTP there: GET `/metrics` (Prometheus' text
format, or OpenMetrics on request), `/livez` and `/readyz`. Sockets and time-outs are in
`partitions.server.host.admin`; everything here is synchronous.

- `exported_metrics`: every metric's name, type, labels and meaning. A scrape writes only these, and
  docs/reference/metrics.md is generated from it.
- `requests`: the counters that sessions keep. Other metrics are plain integers, counted where the
  event happens and read by the scrape.
- `sources`: the objects that a scrape reads; `collector` makes the rows of all sections, with
  `groups` for one of them; `raftlog.metrics` writes rows as text.
- `high_watermarks`: what other brokers are asked before a scrape, for the lag of groups.
- `health`: is the broker ready, and if not, why. `warnings`: what is wrong although it works.
- `outages`: what clients would be refused now.
- `http`: the HTTP protocol, on bytes.

Rules: nothing is counted per record. A scrape is made in pieces, so that it does not block the
event loop. A metric with labels has a limited number of rows (`collector`), which bounds the size
of a scrape; another metric counts the rows left out.

The text format and HTTP are our own code on purpose. The usual client library keeps its values in a
registry behind locks and writes them all at once; here values are read where they are, in pieces.
And a server that takes one GET without a body and then closes needs only the little of HTTP that
`http` has, all of it bounded.
"""

from __future__ import annotations
