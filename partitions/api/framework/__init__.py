"""Shared parts of the API handlers. They know no family of handlers.

`context` describes the request's client and the possible answers; `services` has what all families
get, and the interfaces of the rest of the broker. `authorization` checks permissions, `leadership`
finds the replica that may serve a request, `controller_calls` forwards requests to the controller,
`gather` combines several answers in one response. `topic_patterns` matches names with a client's
regular expression, which `re2_syntax` parses.
"""
