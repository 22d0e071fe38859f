"""Runs brokers as processes of this machine: for `quorate dev`, and for the workers of one machine.

`processes` starts them, `kept_process` restarts a process that ends, within the limits of
`restarts`, and stops it at the end. No process outlives this one: each broker stops when its
standard input, a pipe held here, closes, which also happens after `kill -9`. Processes are
signalled by pid only. `user_command` runs the commands of `meta lock` and `queue work`, and
`terminal` lets the latter ask questions.

trio is imported by `kept_process` only: it takes a tenth of a second, and the first processes are
started before.
"""
