"""The real object stores, behind the seam `partitions.storage.remote.object_store`.

A `Backend` has the operations as functions that block: `folder` for `file://`, and `cloud` for S3,
GCS and Azure, through obstore. `threads` runs them on threads of their own, gives each a time
limit, and brings the results to the event loop. `cloud_errors` says what a failure means, without
credentials.
"""
