"""Operations on tiered topics, for the commands and the console.

`states` asks the leaders what is on their disks and what is in the object store. `stored` finds the
topics in the object store, including those of other clusters. `restoring` brings one back, and
`schema_ids` reserves its records' schema ids. `stops` resumes stopped uploads. Only the brokers
access the object store, so no command needs its credentials.
"""
