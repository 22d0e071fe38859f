"""Runs brokers as local processes, for `quorate dev` and for a machine's workers.

`processes` starts them, and `forking` does so faster for `quorate dev` and the fixture.
`kept_process` restarts a process that exits, within the limits of `restarts`, and stops it at the
end. No broker outlives its supervisor: each stops when its standard
input, a pipe held here, closes, which also happens after `kill -9`. Processes are signalled by pid
only. `user_command` runs the commands of `meta lock` and `queue work`, and `terminal` lets those of
`queue work` prompt the user.

Only `kept_process` imports trio, because that takes a tenth of a second, and the first processes
are started before.
"""
