"""One module or package per noun of the command line; `cli.main.COMMANDS` maps names to modules.
In a package, `main` has the group.

A module holds a click command or group, whose help text ends with an example, and the glue between
arguments and result. Heavy imports (confluent-kafka, trio, the broker) are made inside the
functions, so that `--help` stays fast. Commands share the options of `cli.shared_options`, and
print with `cli.terminal.output`. Their operations and errors are those of `partitions.tools`.
"""
