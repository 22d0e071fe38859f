"""The commands of `quorate`, with one module or package for each noun of the command line.

`cli.main.COMMANDS` maps the nouns to their modules. In a package (`backup`, `cluster`, `group`,
`jepsen`, `meta`, `queue`, `topic`), the module `main` defines the click group. Five modules are not
nouns: `reassign` and `can_stop` hold subcommands of `topic` and `broker`, and `decoding`,
`delaying` and `listening` hold options that several commands share.

A module holds a click command or group, whose help text ends with an example, and the glue between
arguments and result. Heavy imports (confluent-kafka, trio, the broker) are made inside the
functions, so that `--help` stays fast. Commands share the options of `cli.shared_options`, and
print with `cli.terminal.output`. The operations that they run, and their errors, are defined in
`partitions.clients.tools`.
"""
