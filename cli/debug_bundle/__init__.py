"""`quorate debug bundle` collects diagnostics into an archive for problem reports.

The archive has the state of the cluster as its brokers see it (`brokers`, `groups`), their metrics
(`metrics`), and files on this machine's disks (`locations` finds them, `local` reads them).
`contents` holds the archive's members and limits, and `manifest` lists what is included and what is
missing. `collector` collects the most useful parts first, so that a full archive lacks only the
ends of logs.

Rules:

- Keys, values and headers of records are never included, nor the metadata that clients attach to
  offsets. Files in a data directory are listed, not copied, except for `meta.properties` and the
  list of known peers.
- Values of settings whose name suggests a secret are redacted. A settings file is
  never copied: the bundle has its parsed settings.
- Everything is limited: each member, the archive, the time for each broker including name lookups,
  the number of brokers and their total time. What fails or is left out is listed in the manifest,
  and the archive is written anyway.
- The requests are shared with other commands (`partitions.clients.tools.admin`); only additional
  ones are here.
"""
