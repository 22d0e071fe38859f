"""Known bugs of other Raft implementations, and the tests that check for them here.

`table` lists every bug of `docs/internals/scenarios.md` with its tests, and with the mutant that
reintroduces it by removing our fix. `test_scenarios` runs each test with its mutant and expects it
to fail, so every test of the list is able to fail. Mutants that simulations have to detect too are
in `jepsen.mutants` and `tests.raftlog.sim.mutants`. The modules here have the others, which need a
precise schedule: `replication`, `voting`, `members`, `hosts`.

    python -m tests.scenarios    writes docs/internals/scenarios.md
"""
