"""Metrics and health checks of a broker.

A broker with the setting `admin.listener` serves HTTP there: GET `/metrics` (Prometheus' text
format, or OpenMetrics on request), `/livez`, `/readyz`, `/cluster` and `/can-stop`. Sockets and
timeouts are in `partitions.broker.server.host.admin`; everything here is synchronous.

- Each metric is defined once, with its name, labels, meaning and value, in a `section` of its
  subject's module: `cluster_metrics`, `compaction`, `disk`, `group_metrics`, `partition_metrics`,
  `raft_metrics`, `request_metrics`, `stored_data` or `tiering`. `exported_metrics` lists the
  sections, from which docs/reference/metrics.md is generated.
- `requests` has the counters that sessions keep. Other metrics are plain integers, counted where
  the event happens and read by the scrape.
- `sources` names the objects that a scrape reads, and `groups` and `share_groups` gather the
  figures of groups. `collector` reads all sections into *rows*, one for each combination of labels,
  and `raftlog.metrics` writes the rows as text.
- `high_watermarks` fetches offsets from other brokers before a scrape, for the lag of groups.
- `lag_watch` checks the age of each lag in the background, with `group_positions` and `age_calls`.
  It finds the groups that stall, and their `retention_risks`.
- `health` decides whether the broker is ready. `warnings` describes what is wrong although the
  broker works, and `outages` which requests it would reject now.
- `clocks` compares the clocks of the brokers, and `group_sources` where they find users' groups.
- `http` parses HTTP, and `endpoints` answers each path, with `membership` for `/cluster` and
  `stopping` for `/can-stop`. `names` hides topics and groups from unknown clients.

Rules: nothing is counted per record. A scrape is made in pieces, so that it does not block the
event loop. A metric with labels has a limited number of rows, which bounds the size of a scrape;
another metric counts the rows left out.

The text format and HTTP are our own code on purpose. The usual client library keeps its values in a
registry behind locks and writes them all at once; here values are read where they are, in pieces.
And a server that takes one GET without a body and then closes needs only the little of HTTP that
`http` has, all of it bounded.
"""
