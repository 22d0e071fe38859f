"""A live cluster as the source and as the target of a copy.

source, target  read and write the records
describing      reads everything else: topics, settings, groups, ACLs, quotas and users
offset_watch    finds out cheaply whether any partition's offsets have moved
unauthorized    tells whether ACLs hide something that a command was asked for
current_broker  chooses the broker that is read, and doubts one that may be out of date
creating        creates the copies of topics, many in each request
commit_bounds   reads the offsets that tell which transactions had committed
uncommitted     reads markers beyond the last stable offsets, and transactions' group offsets
settings        decides which settings a target gets
state           writes settings, ACLs, quotas and users
protection      finds the topics that are more open in the target than in the source
groups          writes the offsets of consumer and share groups
queues          records which queue reads which topic
journal         records in the target what a mirror has written there
delay_topics    copies the delivery state of delay topics
registry_topic  finds the schema registry's topic
schemas         adds schemas to a registry that already has some
copy_states     the topic setting that names the source of a topic being copied
"""
