# One broker: localhost:9092 for clients on this machine, broker:19092 for other services.
#
#     docker compose -f one.yaml up -d
#     docker compose -f one.yaml exec broker quorate container bootstrap     # the first time only
name: quorate-one

services:
  broker:
    image: quorate
    build:
      context: ../..
      dockerfile: packaging/Containerfile
    hostname: broker
    restart: unless-stopped
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    stop_grace_period: 30s
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    volumes: ["data:/var/lib/quorate"]
    environment:
      QUORATE_LISTENERS: HOST://:9092,INSIDE://:19092
      QUORATE_ADVERTISED_LISTENERS: HOST://localhost:9092,INSIDE://broker:19092
      QUORATE_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT
      QUORATE_BOOTSTRAP: broker:19092

volumes:
  data:
