"""Prometheus' alerting rules and Grafana's dashboards, which `quorate monitoring` prints.

- `alerts` and `dashboards` are the only source. `docs/generators/chart.py` writes Helm's copies.
- `queries`: how a query is limited to one cluster.
"""
