"""`make endurance`: all features at once for a long time, with nothing lost and nothing growing.

- `plan`: the size of a run, and the intervals that follow from its length.
- `cluster`: three brokers on slow disks (`slow_disk.c`). `broker` starts one, perhaps with a
  `leak`.
- `traffic`: keyed records to many partitions, which a `ledger` accounts for.
- `run`: that traffic, the workloads of `jepsen`, a backup and restarts.
- `samples`: what the operating system counts meanwhile; `growth` finds leaks in it, and `drift` a
  slowdown or an overloaded machine.
- `report`: the result as a page; `command` is the command line.
"""
