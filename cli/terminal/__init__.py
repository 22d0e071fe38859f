"""Output to the terminal, and interrupts.

`output` prints results as a table or as JSON, which `exact_json` serializes. `ages` formats the
age of a lag. `progress` reports unreachable brokers, and `interrupts` handles Ctrl-C and SIGTERM
while librdkafka runs.
"""
