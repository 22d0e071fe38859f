"""Object stores, for tiered storage and for backups.

`seam` is what their users see: requests whose results are callbacks on the event loop. Simulations
implement it in `partitions.testing.object_store`. The other modules are the real stores.

An `ObjectStoreBackend` has the operations as functions that block: `folder` for `file://`, and
`cloud` for S3, GCS and Azure, through obstore. `threads` runs them on threads of their own, gives
each a time limit, and brings the results to the event loop. `cloud_errors` says what a failure
means, without credentials.
"""
