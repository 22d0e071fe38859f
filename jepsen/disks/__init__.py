"""Failing disks for quorate's nodes, and power loss and damaged files for those of any system.

A node of quorate and the run share a few bytes of memory (`fault_flags`), which say whether the
disk is full, slow or about to fail, and whether the node has run into that fault. In the node's
process, `jepsen.mutants.faulty_file_system` replaces `raftlog.disk.fs` and obeys these flags. It
also logs the unsynced pages (`unsynced_pages`), so that a power loss can revert them. `disk` has
everything that a run can do to the disk of one node, and `disks` holds the disks of all nodes.

Only `python -m jepsen.mutants` starts processes with such a disk.

Other programs cannot be changed like that. Their data directories become `volumes`: file systems in
images, which `mounts` shuts down without a flush. `data_directories` has their paths, and `damage`
changes a file in any node's directory.
"""
