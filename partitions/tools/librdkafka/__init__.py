"""librdkafka, with which commands and tables produce and consume records.

`clients` makes its producers and consumers, and gives their errors our types. `messages` takes
what a consumer has fetched. `headers` fetches the headers that librdkafka cannot decode.
"""
