"""The `quorate` command.

`main` parses the arguments, and maps every outcome to an exit code and a message on stderr. The
operations on a cluster are a library, `partitions.clients.tools`. The folders here are:

- `commands`: one file or folder per noun. Each is imported only when used, so that `quorate --help`
  does not load a Kafka client.
- `input`, `terminal`: the types of arguments, and the printing of results.
- `records`, `sql`: the input and output of `produce` and `consume`, and the output of `sql`.
- `offline`: tools for the data directory of a stopped broker.
- `dev`: the process manager behind `quorate dev`. It runs each broker as a separate process,
  exactly as an operator would.
- `workers`, `supervision`: several brokers as one service, and the supervision of child processes.
- `container`: the entry point of the container image.
- `servers`: the web servers of the console and the schema registry.
- `copying`: the host on trio for backups and mirrors.
- `bench`, `monitoring`, `debug_bundle`: benchmarks, alerts and dashboards, and diagnostics.

The other top modules have what several commands share: options, environment variables, credentials,
a broker's settings, logging, and the handling of signals.

Rules:

- A command uses a cluster as any client does, through `partitions.clients.kafka`. librdkafka only
  produces and consumes records.
- `quorate meta` is separate: it connects to key-value stores, through `metadata`.
- Results go to stdout, everything else to stderr. Every command supports `--output table|json`. The
  JSON is stable for scripts; the table is for people and may change.
- Every wait is limited by `--timeout`. An error names the address or the setting, and what to do.
- Operations raise the errors of `partitions.clients.tools.errors`, and know nothing of click.
  `cli.exits` has their exit codes.

Start reading at `cli/main.py`.
"""

import sys

if sys.platform == "win32":  # before any module that cannot be imported there
    sys.exit("On Windows, quorate needs WSL: install and run it there.")
