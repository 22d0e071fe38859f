# Three brokers: localhost:9092 to 9094 for clients on this machine, broker1:19092 to broker3:19092
# for other services.
#
#     echo "QUORATE_PEER_SECRET=$(openssl rand -hex 16)" > .env             # the first time only
#     docker compose -f three.yaml up -d
#     docker compose -f three.yaml exec broker1 quorate container bootstrap     # the first time only
name: quorate-three

x-broker: &broker
  image: quorate
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s

x-settings: &settings
  QUORATE_CONTROLLER_QUORUM_VOTERS: 1@broker1:9192,2@broker2:9192,3@broker3:9192
  QUORATE_PEER_SECRET: ${QUORATE_PEER_SECRET:?see the top of three.yaml}
  QUORATE_LISTENERS: HOST://:9092,INSIDE://:19092
  QUORATE_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT
  QUORATE_DEFAULT_REPLICATION_FACTOR: "3"
  QUORATE_BOOTSTRAP: broker1:19092,broker2:19092,broker3:19092

services:
  broker1:
    <<: *broker
    build:
      context: ../..
      dockerfile: packaging/Containerfile
    hostname: broker1
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data1:/var/lib/quorate"]
    environment:
      <<: *settings
      QUORATE_NODE_ID: "1"
      QUORATE_ADVERTISED_LISTENERS: HOST://localhost:9092,INSIDE://broker1:19092

  broker2:
    <<: *broker
    pull_policy: never
    hostname: broker2
    ports: ["127.0.0.1:9093:9092"]
    volumes: ["data2:/var/lib/quorate"]
    environment:
      <<: *settings
      QUORATE_NODE_ID: "2"
      QUORATE_ADVERTISED_LISTENERS: HOST://localhost:9093,INSIDE://broker2:19092

  broker3:
    <<: *broker
    pull_policy: never
    hostname: broker3
    ports: ["127.0.0.1:9094:9092"]
    volumes: ["data3:/var/lib/quorate"]
    environment:
      <<: *settings
      QUORATE_NODE_ID: "3"
      QUORATE_ADVERTISED_LISTENERS: HOST://localhost:9094,INSIDE://broker3:19092

volumes:
  data1:
  data2:
  data3:
