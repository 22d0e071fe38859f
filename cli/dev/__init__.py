"""The process manager of `quorate dev`, which runs a whole cluster on one machine.

It automates what an operator does by hand on several machines:

1. It chooses ports and directory ids (`plan`, `ports`).
2. It formats the directories and writes a settings file for each broker (`directories`). `--secure`
   adds users and TLS (`security`).
3. It runs every broker as a separate process (`supervisor` and its `options`, with
   `cli.supervision`).
4. It waits until the cluster is ready for clients, and writes the ready file (`ready`).

The next run removes the temporary directories of killed runs (`temporary`). The console and the
registry are `services`, which start when they are first used. The console's buttons send `controls`
through `remote_control`, and the pytest fixture sends `fixture_commands`.

Brokers get no special treatment: they run `quorate broker start` with an ordinary settings file.
Readiness is checked as a client, and not reported by the processes. A single broker is a separate
process too. Inside the supervisor it would need less memory, but it could not be restarted, and
`kill -9` would also kill the supervisor.

trio is allowed here, but `options`, `plan`, `ports` and `ready` do not import it.
"""
