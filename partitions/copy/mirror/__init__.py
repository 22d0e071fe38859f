"""A mirror: the copier from a live cluster to a cluster of quorate, whose topics wait to be opened.

A mirror keeps no state outside the target. The copy state of each topic names its source, and why
its copy was stopped; `cluster.journal` has all else that mirrors have made there. `following`
copies, `status` compares both clusters, and `promotion` opens the topics.

A mirror changes only what it made (`groups`, `topic_settings`), and nothing that reaches a promoted
topic (`promoted`). `tombstones` keeps deleted keys from coming back.
"""
