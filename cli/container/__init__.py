"""The entry point of the container image.

`settings` combines the image's defaults, a file, Kafka's variables and quorate's. A broker with a
formatted volume starts at once. One with an empty volume waits (`waiting`), and asks the others'
admin ports which cluster they belong to (`discovery`). `decisions` has the rules: an empty volume
joins a cluster that has a controller, and only `quorate container bootstrap` makes a new one.
`volume` writes the result. `applying` creates the topics of a file.
"""

from __future__ import annotations
