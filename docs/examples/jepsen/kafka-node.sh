#!/bin/sh
# Runs one node of Apache Kafka in the foreground, for `quorate jepsen run --system kafka-compatible`.
# KAFKA_LIBS is the folder of Kafka's jars: `libs` of its distribution. The suite sets the other variables.
set -eu
mkdir -p "$DATA"
cat >"$DATA/server.properties" <<END
process.roles=broker,controller
node.id=$NODE
controller.quorum.voters=$PEERS
listeners=PLAINTEXT://$LISTEN:$PORT,CONTROLLER://$LISTEN:$PEER_PORT
advertised.listeners=PLAINTEXT://$HOST:$PORT,CONTROLLER://$HOST:$PEER_PORT
controller.listener.names=CONTROLLER
log.dirs=$DATA/log
min.insync.replicas=2
END
java -cp "$KAFKA_LIBS/*" kafka.tools.StorageTool format --ignore-formatted \
    --cluster-id amVwc2VuLWNsdXN0ZXItMQ --config "$DATA/server.properties"
exec java -Xmx512m -cp "$KAFKA_LIBS/*" kafka.Kafka "$DATA/server.properties"
