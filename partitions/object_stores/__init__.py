"""Access to object stores, for tiered storage and for backups.

seam          the interface `ObjectStore`, whose results are callbacks on the event loop;
              simulations implement it in `partitions.testing.object_store`
backend       the interface `ObjectStoreBackend`: the same operations as blocking calls
folder        the backend for `file://`
cloud         the backend for S3, GCS and Azure, through the library obstore
cloud_errors  turns obstore's failures into messages without credentials
uploads       detects stalled uploads to the clouds
threads       implements `ObjectStore` by running a backend in threads, with timeouts
"""
