"""What people give to commands: files, values, and the cluster to use.

The modules of `metadata.input` parse; those here are click's types for them, so that every option
of one kind accepts the same forms, and refuses wrong ones before a command has changed anything.
`connection_options` has those that say where a command connects. `completion` finds names for the
shell, and `shells` passes them to bash, zsh and fish. `pointers` leads from the words of other
tools to ours.
"""
