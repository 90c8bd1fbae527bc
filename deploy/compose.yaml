# Three nodes and a client: docker compose up --detach, then
#   docker compose run --rm client topics create orders --partitions 3 --replication-factor 3
#   docker compose run --rm client topics describe orders
# On the host the nodes are at localhost:19092, localhost:29092 and localhost:39092.
name: kastle

x-node: &node
  image: kastle:latest
  restart: unless-stopped

x-environment: &environment
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node1:9093,2@node2:9093,3@node3:9093
  KAFKA_LISTENERS: INSIDE://:9092,HOST://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_CONSOLE_RECORDS_ENABLE: "false"
  KAFKA_CONSOLE_CHANGES_ENABLE: "false"

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node1:9092,HOST://localhost:19092
    ports: ["127.0.0.1:19092:19092"]
    volumes: ["node1:/var/lib/kastle"]
  node2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node2:9092,HOST://localhost:29092
    ports: ["127.0.0.1:29092:19092"]
    volumes: ["node2:/var/lib/kastle"]
  node3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node3:9092,HOST://localhost:39092
    ports: ["127.0.0.1:39092:19092"]
    volumes: ["node3:/var/lib/kastle"]
  client:
    image: kastle:latest
    profiles: [client]
    entrypoint: [/usr/bin/kastle]
    command: [topics, list]
    environment:
      KASTLE_BOOTSTRAP_SERVER: node1:9092,node2:9092,node3:9092
    depends_on:
      node1:
        condition: service_healthy

volumes:
  node1:
  node2:
  node3:
