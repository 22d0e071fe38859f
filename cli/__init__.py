"""The `quorate` command.

`main` parses arguments and maps every outcome to an exit code and at most one line on stderr.
Commands are in `cli/commands`, one file per noun, imported only when used, so that `quorate --help`
does not load a Kafka client. The operations on a cluster are a library, `partitions.tools`.
`cli/offline` works on the data directory of a stopped broker, and `cli/debug_bundle` collects
diagnostics. `cli/dev` is the process manager behind `quorate dev`: it runs each broker as a
separate process, exactly as an operator would.

Rules:

- A command uses a cluster as any client does, through `partitions.client`. librdkafka only sends
  and prints records.
- `quorate meta` is separate: it connects to key-value stores, through `metadata`.
- Results go to stdout, everything else to stderr. Every command supports `--output table|json`. The
  JSON is stable for scripts; the table is for people and may change.
- Every wait is limited by `--timeout`. An error has the address or the setting, and what to do.
- Operations raise the errors of `partitions.tools.errors`, and know nothing of click. `cli.exits`
  has their exit codes.

Start reading at `cli/main.py`.
"""

from __future__ import annotations

import sys

if sys.platform == "win32":  # before any module that cannot be imported there
    sys.exit("On Windows, quorate needs WSL: install and run it there.")
