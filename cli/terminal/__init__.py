"""Output to the terminal, and interrupts.

`output` prints results as a table or as JSON. `progress` reports on long operations, `interrupts`
handles Ctrl-C and SIGTERM while librdkafka runs.
"""
