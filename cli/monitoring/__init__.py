"""Prometheus' alerting rules and Grafana's dashboards, which `quorate monitoring` prints.

- `alerts` and `dashboards` are the only source. `chart` writes the copies that Helm installs.
- `queries`: how a query is limited to one cluster.
"""
