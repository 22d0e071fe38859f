"""What others wrote for Kafka, run against three brokers of quorate: `make interop`.

`tools` lists calls of Kafka's own command-line tools, `franz` the integration tests of franz-go, a
client library in Go, and `programs` programs that keep their state in the cluster while brokers are
killed. `old_clients` has old releases of libraries, which also read `broker_batches`, on quorate
alone. All else is run against quorate and Apache Kafka, and both columns are printed.
`passing.txt` names what passes on quorate: what no longer does is an error, and what passes now
belongs there.
"""
