"""Shrinks a failing seed to a short, readable schedule that a test can replay.

`shrink` has two stages: first the simplest options under which the invariant still breaks, then the
fewest inputs. `recording` records the inputs of a run, `schedule` is their text format, `player`
replays them on the same engine with the same checker, and `minimize` removes those that are not
needed. `stage` has the processes and the network for replays, and `formatting` turns messages into
lines of text.
"""
