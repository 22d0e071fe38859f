"""The schema registry with many subjects: its start, its memory, and its requests.

`run` fills `_schemas` as a mirror would, starts `quorate registry serve`, and measures. `load` is
the HTTP client, which has to cost less than the server. SUBJECTS=N makes a smaller run.
"""
