"""The entry point of the container image.

`settings` combines the image's defaults, a file, Kafka's variables and quorate's. A broker with a
formatted volume starts at once. One with an empty volume waits (`waiting`), and queries the others'
admin ports for their cluster (`discovery`). `decisions` has the rules: an empty volume joins a
cluster that has a controller, and only `quorate container bootstrap` creates a new one. `volume`
then formats the directory, and `users` gives it the users of the variables.

`applying` creates the topics that a file declares, and `readiness` is the health check. `stopping`
waits until the broker can stop safely, or until `uninstall` finds the Helm chart gone. `kubernetes`
reads a label of the pod's node.
"""
