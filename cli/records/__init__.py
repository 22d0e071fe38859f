"""Records as text: `parsing` reads lines for `quorate produce`, `rendering` writes lines.
`ranges` finds the offsets that `quorate consume` reads, and `group_reader` reads in a group.

Both support two formats: plain text with options or a template, and one JSON object per line with
all fields of a record.
"""
