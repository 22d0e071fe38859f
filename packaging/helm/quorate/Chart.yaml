apiVersion: v2
name: quorate
description: A message broker for Kafka clients, with Raft for its metadata and for every partition
type: application
# That of the program, so that it rises with each release.
version: 0.14.0
# The label with a pod's index is the broker's id.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, raft]
