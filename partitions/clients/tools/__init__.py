"""The library behind the commands, the console and `quorate.read_table`: clients of a cluster.

- `admin`: operations on topics, groups, brokers, replicas and queues, and a cluster's health.
- `security`: operations on users, ACLs and quotas, and the check of a cluster's security.
- `apply`: makes a cluster have the topics, queues and schemas that a file declares.
- `provisioning`: formats the directories of a new cluster, and creates its first users and keys.
- `tables`: topics as Arrow tables, and queries on them.
- `registry_client`: requests to a schema registry, and records in its formats.
- `reading`: reads records without a consumer group.
- `librdkafka`: producers, and the members of consumer groups.
- `client_settings`: profiles, and the files of Java's and librdkafka's clients.

`destination` decides which cluster a user means. An operation gets it as a `target`, and fails with
one of the `errors`. `outcomes` chooses the error of a copy or a read that is not whole.

Rules:

- Nothing here prints, or knows of click. Results are returned, and `notices` passes warnings and
  progress to the program's callback.
- Every command imports `errors` and `notices`, so these import nothing of ours.

Start reading at `admin.connecting`.
"""
