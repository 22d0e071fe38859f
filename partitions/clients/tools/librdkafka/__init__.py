"""Wraps librdkafka, with which commands produce records, and consume them in groups.

`clients` creates its producers and consumers, and converts their errors to ours. `messages` takes
what a consumer has fetched. `headers` fetches the headers that librdkafka cannot decode.
`logins` reports failed logins, and `renewing` gives a consumer changed credentials.
`token_endpoint` supplies the CAs for an identity provider, and `trust` those for the brokers.
`roles` adapts an application's settings to a producer or a consumer.
"""
