"""The parts that all API handlers share. Nothing here imports a family of handlers.

context              the request's client, and the answers that a handler may return
services             what all handlers get, and the interfaces of the rest of the broker
authorization        checks permissions
setting_permissions  checks those of settings that reach other data
dead_letter_owners   checks those of the client that has set up a group's dead letters
gather               combines results that arrive one by one into one response
coroutines           runs the steps of a request that waits more than once
response_queue       builds large responses in steps
failed_coordinators  logs whose request made a coordinator fail
listings             lists all groups, transactional ids or clients
byte_budget          limits the memory of responses and long polls
client_traffic       counts each client's requests and bytes
leadership           finds the replica that may serve a request
leader_confirmation  confirms a doubtful leadership before a read
leader_watch         waits for leaders to change
leader_calls         calls a partition's leader on any broker
controller_calls     forwards requests to the controller
topic_creation       creates topics automatically
coordinator_topic    creates the coordinators' internal topics
topic_patterns       matches names against a client's regular expression
re2_syntax           parses such an expression
"""
