"""The process manager behind `quorate dev`: a whole cluster on one machine, for one command.

It automates what an operator does by hand on several machines: choose ports and directory ids
(`plan`, `ports`), format the directories, write one configuration file per broker (`directories`),
run every broker as a separate process (`supervisor`, with `cli.supervision`), wait until the
cluster is ready for clients, and write the ready file (`ready`). Temporary directories of
killed runs are removed by the next run (`temporary`). The console is one of the `services`, which
start when they are first used; its buttons send `controls`.

Rules: brokers get no special treatment, they run `quorate broker start` with an ordinary settings
file; readiness is checked as a client, not reported by the processes.

A single broker is a separate process too. In this one it would need less memory, but it could not
be restarted, and `kill -9` would also kill the supervisor.

trio is allowed here; `options`, `plan`, `ports` and `ready` do without.
"""
