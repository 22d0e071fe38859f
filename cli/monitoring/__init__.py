"""The Prometheus alerts and Grafana dashboards of `quorate monitoring`.

- `alerts` and `dashboards` are the only source. `docs/generators/chart.py` writes Helm's copies.
- `queries` restricts a PromQL query to one cluster.
"""
