# A cluster of three stint nodes, to try it. From this folder, write a password to .env as compose.yaml shows, and run:
#
#   docker compose -f compose.cluster.yaml up -d
#   . ./.env
#   REDISCLI_AUTH=$STINT_REQUIREPASS redis-cli -p 6391 THROTTLE alice 20 1/m
#   REDISCLI_AUTH=$STINT_REQUIREPASS redis-cli -p 6393 THROTTLE alice 20 1/m
#   docker compose -f compose.cluster.yaml kill n1
#
# To survive the loss of a machine, run each node on its own: docs/operate/clusters.md.

name: stint-cluster

x-node: &node
  image: stint
  # Nodes talk to each other without certificates, because only containers of this
  # file are in their network.
  command: [--raft-insecure, --join, "n1:7390,n2:7390,n3:7390", --bootstrap-expect, "3"]
  ulimits: {nofile: 65536}
  stop_grace_period: 15s
  restart: unless-stopped

x-password: &password
  STINT_REQUIREPASS: ${STINT_REQUIREPASS:?write a password to .env, as the top of compose.yaml shows}

services:
  n1:
    <<: *node
    build: {context: ../../.., dockerfile: cmd/stint/package/Containerfile}
    environment: {<<: *password, STINT_NODE_ID: n1, STINT_RAFT_ADDR: "n1:7390"}
    ports: ["127.0.0.1:6391:6390"]
    volumes: [n1:/var/lib/stint]
  n2:
    <<: *node
    environment: {<<: *password, STINT_NODE_ID: n2, STINT_RAFT_ADDR: "n2:7390"}
    ports: ["127.0.0.1:6392:6390"]
    volumes: [n2:/var/lib/stint]
  n3:
    <<: *node
    environment: {<<: *password, STINT_NODE_ID: n3, STINT_RAFT_ADDR: "n3:7390"}
    ports: ["127.0.0.1:6393:6390"]
    volumes: [n3:/var/lib/stint]

volumes:
  n1:
  n2:
  n3:
