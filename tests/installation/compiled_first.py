"""A plugin that runs tests on the compiled modules: `pytest -p tests.installation.compiled_first`.

Tests that replace methods, or pass fakes for classes, only work in plain Python.
"""

from raftlog.launcher import compiled

assert compiled.use(), "there is no build of these sources: make compiled"
