"""A backup in an object store, as the target and as the source of a copy.

A backup consists of *segments*, which hold record batches, and *recovery points*, each of which
describes the whole source cluster at one time. docs/reference/backup-format.md describes the
objects. No object is ever changed, and its key contains the checksum of its content.

Writers and prunes run concurrently without locks, clocks or conditional writes, and each of them
may pause or crash between any two requests. Three rules make that safe:

- A cycle announces its number before it reads the source. So a recovery point has everything that
  the source had when any cycle with a lower number began.
- A writer publishes a draft of its recovery point, and then reads the prunes' decisions. A prune
  publishes its decisions, and then reads the drafts and the points. So at least one of the two sees
  the other.
- An object that a prune has *condemned* (declared removable) stays condemned, because a request to
  delete it may take effect at any later time.

Start reading at `layout`, then `repository`, `decisions`, `target` and `pruning`.

    format    layout (keys and contents), repository (requests to the object store),
              history (finds recovery points), decisions, encryption, packed (compact lists)
    create    writer (the copier), target, cycles (announces and publishes), points, files,
              resuming (where each partition continues),
              audit (looks for lost segments), tail (reads the end of a copy back),
              gaps (what retention may have deleted between two points), cycle_result
    restore   planned_points (selects recovery points), plan (offset ranges), source (reads them),
              restore (carries it out), planned_findings (what to tell the user),
              holdings and cutting (a partition's records for a time), stored_copies (compares two),
              changes, older_copies and loss_warnings (what a restore may lack),
              planned_groups (offsets), saved_schemas (the registry at a time),
              clients, expiry and own_credentials (checks), restore_result
    cuts      commit_cuts (records which transactions had committed), stored_parts (reads them),
              planned_transactions (gathers those near a cut), whole_transactions (selects)
    maintain  pruning, last_copies (what later points leave out), verification,
              summaries (rows of lists)
"""
