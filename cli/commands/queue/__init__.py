"""`quorate queue` uses topics as work queues, with shell commands as workers.

A queue is a topic, a share group of the same name, and a dead-letter topic, which the brokers
write.

`main` has the group, and the commands that create, change, fill and list queues. They use the
options in `settings` and the producer in `queues`. `dead_letters` prints and replays dead letters,
and `delete` deletes a queue.
`work` is the worker's command: its loop in `worker` acquires messages, `locks` tracks their locks,
`commands` runs a shell command for each, and `starting` explains why one cannot start.
"""
