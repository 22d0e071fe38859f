"""Parses and validates what users give to commands: files, values, and the cluster to use.

`metadata.input` does the parsing. `addresses`, `partitions`, `paths` and `values` wrap it in click
types (`param_type`), so that every option of one kind accepts the same forms, and rejects wrong
ones before a command has changed anything.

- `connection_options` reads the options that say where a command connects.
- `encoding` rejects arguments that are not UTF-8, and `passwords` prompts for a new password.
- `names` and `other_spellings` accept the spellings of Kafka's tools.
- `pointers` runs or suggests our command or option when a user types that of another tool.
- `help_texts` keeps summaries and examples whole.
- `completion` finds names for shell completion, and `shells` passes them to bash, zsh and fish.
"""
