"""The programs that write the generated files of this repository. They are not installed.

`commands`, `settings`, `apis`, `metrics` and `store_metrics` each print a page of docs/reference.
`chart` writes the alerts and dashboards of the Helm chart. `wire_schemas` writes the schemas of
Kafka's messages, and `wire_stubs` their types. Run them from the root of a checkout, as
docs/internals/contributing.md shows. Tests fail if a generated file is out of date.
"""
