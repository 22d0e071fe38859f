"""For tests of simulated clusters."""
